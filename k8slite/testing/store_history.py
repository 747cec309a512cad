"""Judges what racing clients of a `Store` saw, with the checkers that judge raftkv (pure).

The store's own history, read by a watch after the race, is the reference. Every acknowledged
commit must be in it, and every answer and every watch event must agree with it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import combinations, groupby
from math import inf
from typing import Final

import attrs

from k8slite.apiserver.store.base import ANY, Batch, Change, Item, Write
from k8slite.lab.checkers.store import replayed
from k8slite.lab.checkers.store.history import History, Operation
from k8slite.lab.checkers.store.linearizable import NotLinearizable, check_linearizable
from k8slite.lab.checkers.store.revisions import RevisionViolation, check_revisions
from k8slite.lab.checkers.store.watches import WatchViolation, check_watch

CONTESTED_MIN: Final = 10
"""How many pairs of commits must have competed for the same key, for a pass to mean something."""


@attrs.define
class Commit:
    """One call of `Store.commit`. If it never returned, its outcome is unknown."""

    client: int
    writes: Sequence[Write]
    read: Mapping[bytes, Item | None]
    """The state of the keys that the commit depends on, through `expected` or `given`."""
    called: float
    returned: float = inf
    revision: int = 0
    is_conflict: bool = False


@attrs.frozen
class Recording:
    """One client's reads, its commits, and what its watch yielded."""

    client: int
    history: History = attrs.Factory(History)
    commits: list[Commit] = attrs.Factory(list)
    batches: list[Batch] = attrs.Factory(list)


def pair_of(item: Item | None) -> tuple[bytes, int] | None:
    """Convert an item to the result of a read, as the checkers expect it."""
    return None if item is None else (item.value, item.revision)


def judge(recordings: Sequence[Recording], changes: Sequence[Change], start: int, end: int) -> None:
    """Raise AssertionError unless the race agrees with `changes`, the history in [start, end]."""
    reference = [_for_checkers(change) for change in changes if change.revision <= end]
    revisions = {change.value: change.revision for change in reference if change.value}
    commits = [_resolved(commit, revisions) for client in recordings for commit in client.commits]
    _check_revisions_differ(commits)
    history = History([read for client in recordings for read in client.history.operations])
    for commit in commits:
        _check_conditions(commit, reference)
        history.operations += [_operation(commit, write) for write in commit.writes]
    _check_answers(history, reference)
    for recording in recordings:
        _check_watch(recording, reference, start, end)
    contested = _count_contested(commits)
    assert contested >= CONTESTED_MIN, (
        f"only {contested} pairs of commits competed for a key, so the race proves nothing. "
        "Does the store refuse most calls?"
    )


def _check_answers(history: History, reference: list[replayed.Change]) -> None:
    try:
        check_revisions(history, reference)
    except RevisionViolation as error:
        raise RevisionViolation(
            f"an answer contradicts the store's own history: {error}. A read must take its items "
            "and its revision from one snapshot, which has every acknowledged commit"
        ) from None
    try:
        check_linearizable(history)
    except NotLinearizable as error:
        rule = "A read must see every commit that was acknowledged before it began"
        if error.stuck.kind == "cas" and not error.stuck.result:
            rule = "Raise Changed only if a key really has another revision than expected"
        raise AssertionError(
            f"no order of the calls explains this answer: {error.stuck}. {rule}"
        ) from None


def _for_checkers(change: Change) -> replayed.Change:
    return replayed.Change(change.revision, change.key, change.value)


def _resolved(commit: Commit, revisions: Mapping[bytes, int]) -> Commit:
    """Give a commit without an answer the revision at which any of its values appeared."""
    if commit.returned < inf:
        return commit
    found = (revisions.get(write.value or b"", 0) for write in commit.writes)
    return attrs.evolve(commit, revision=max(found))


def _check_revisions_differ(commits: Sequence[Commit]) -> None:
    by_revision: dict[int, Commit] = {}
    for commit in commits:
        other = by_revision.setdefault(commit.revision, commit)
        assert not commit.revision or other is commit, (
            f"two commits got revision {commit.revision}: {other.writes} of client "
            f"{other.client}, and {commit.writes} of client {commit.client}"
        )


def _check_conditions(commit: Commit, reference: list[replayed.Change]) -> None:
    """Check that a commit's conditions held, as if it had read its keys just before it wrote."""
    if not commit.revision:
        return
    for key, item in commit.read.items():
        earlier = (change for change in reference if change.revision < commit.revision)
        last = [change for change in earlier if change.key == key][-1:]
        actual = last[0].revision if last and last[0].value is not None else 0
        expected = item.revision if item else 0
        if actual != expected:
            is_written = any(write.key == key for write in commit.writes)
            raise RevisionViolation(
                f"client {commit.client} committed revision {commit.revision} on the condition "
                f"({'expected' if is_written else 'given'}) that {key!r} had revision {expected}, "
                f"but the store's history says that it had {actual}. Check conditions and write "
                "in one transaction, which excludes all other clients"
            )


def _operation(commit: Commit, write: Write) -> Operation:
    if write.value is None:
        operation = Operation(commit.client, "delete", write.key, None, commit.called)
    elif write.expected == ANY:
        operation = Operation(commit.client, "put", write.key, write.value, commit.called)
    else:
        argument = write.expected, write.value
        operation = Operation(commit.client, "cas", write.key, argument, commit.called)
    if commit.revision:
        operation.ok(commit.returned, True, commit.revision)
    elif commit.is_conflict and operation.kind == "cas" and len(commit.read) == 1:
        operation.ok(commit.returned, False, None)  # No other key can explain the conflict.
    elif commit.returned < inf or write.value is not None:
        operation.failed(commit.returned)
    return operation


def _check_watch(
    recording: Recording, reference: list[replayed.Change], start: int, end: int
) -> None:
    reached = start - 1
    batches = []
    for batch in recording.batches:
        # Like the API server, ignore the changes that an earlier batch claimed to cover.
        news = [change for change in batch.changes if reached < change.revision <= end]
        commits = groupby(news, key=lambda change: change.revision)
        batches.append([_for_checkers(change) for _, same in commits for change in sorted(same)])
        reached = max(reached, batch.revision)
    try:
        check_watch(batches, reference, start=start, complete_to=reached)
    except WatchViolation as error:
        raise WatchViolation(f"the watch of client {recording.client}: {error}") from None


def _count_contested(commits: Sequence[Commit]) -> int:
    """Count the pairs of commits that depended on the same state of a key, which one changed."""
    by_state: dict[tuple[bytes, Item], list[Commit]] = {}
    for commit in commits:
        for key, item in commit.read.items():
            if item is not None:
                by_state.setdefault((key, item), []).append(commit)
    pairs = (pair for rivals in by_state.values() for pair in combinations(rivals, 2))
    return sum(
        bool(first.revision) != bool(second.revision) and (first.is_conflict or second.is_conflict)
        for first, second in pairs
    )
