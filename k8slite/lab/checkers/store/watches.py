"""Checks each watcher's events against the history, by etcd's seven guarantees.

Ordered, Unique, Atomic (a revision is never split), Reliable (no gap), Filterable (only what was
requested), Resumable (across lost connections and members), Bookmarkable (`complete_to`: a progress
notification means that everything up to it was sent). Also checks the create revision and the
previous value of each event.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence

from k8slite.lab.checkers.store.replayed import Change


class WatchViolation(AssertionError):
    """A watcher received events that differ from the actual changes."""


def check_watch(
    batches: Iterable[Sequence[Change]],
    changes: Sequence[Change],
    *,
    start: int,
    key: bytes = b"",
    end: bytes | None = None,
    complete_to: int | None = None,
    no_put: bool = False,
    previous: bool = False,
    compactions: Container[int] = (),
) -> None:
    """Compare the events of a watcher from revision `start` on [key, end) with all changes.

    `complete_to`: a revision up to which it certainly received everything (None: it may have
    stopped anywhere). `previous`: it requested previous values; those may be missing if the store
    was compacted.
    """
    wanted = [
        change
        for change in changes
        if change.revision >= start
        and key <= change.key
        and (end is None or change.key < end)
        and not (no_put and change.value is not None)
    ]
    shown: list[Change] = []
    for batch in batches:
        if shown and batch and batch[0].revision <= shown[-1].revision:
            raise WatchViolation(
                f"revision {batch[0].revision} in a batch after {shown[-1].revision} was shown"
            )
        shown.extend(batch)
    for position, change in enumerate(shown):
        expected = wanted[position] if position < len(wanted) else None
        if expected is None or change[:4] != expected[:4]:
            raise WatchViolation(f"shown {change} where {expected} was next")
        wanted_before = [expected.previous if previous else None]
        if previous and change.revision in compactions:
            wanted_before.append(None)
        if change.previous not in wanted_before:
            raise WatchViolation(f"shown {change} with another value before than {expected}")
    if len(shown) < len(wanted):
        after = wanted[len(shown)]
        if shown and shown[-1].revision == after.revision:
            raise WatchViolation(f"revision {after.revision} was shown in part")
        if complete_to is not None and after.revision <= complete_to:
            raise WatchViolation(f"never shown: {after}")
