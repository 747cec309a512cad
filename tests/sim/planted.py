"""Deliberate bugs in a whole member, which prove that the simulation detects them.

`python -m tests.sim.planted [SEEDS]` finds the first seed that detects each one.

Those of the Raft core are in tests/raftkv/raft/planted.py. FOUND_BY holds the seeds and the
checkers that detect the bug. A change of the members may require other seeds.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from typing import Any

import attrs

from netsim.disk import SimFile
from raftkv.base.identity import StoreIdentity
from raftkv.base.kv.results import Event
from raftkv.client.router import Router
from raftkv.errors import KvError, LeaderChanged, ProposalDropped, UnknownOutcome
from raftkv.mvcc.leases import Lessor
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.watchers import WatchHub
from raftkv.server.identities import Identities
from raftkv.server.incarnations import Incarnations
from raftkv.server.leases import ProposedCheckpoints
from raftkv.server.pending import Pending
from raftkv.server.replica import Replica
from raftkv.server.watch_streams import WatchStreams
from raftkv.storage import records
from raftkv.wire.protocol import ALL_WATCHES, PROGRESS_PUSH
from tests.sim import aging, scenario

Bug = tuple[Any, str, Callable[..., Any]]


async def _skip_fsync(file: SimFile) -> None:
    return


def _drop_an_event(hub: WatchHub, events: Sequence[Event]) -> dict[int, Sequence[Event]]:
    told = _notify(hub, events)
    if hub.revision % 7 == 0:
        return {watch: matched[:-1] for watch, matched in told.items() if len(matched) > 1}
    return told


def _tell_twice(hub: WatchHub, events: Sequence[Event]) -> dict[int, Sequence[Event]]:
    told = _notify(hub, events)
    if hub.revision % 7 == 0:
        return {watch: [*matched, *matched] for watch, matched in told.items()}
    return told


def _call_the_unknown_refused(pending: Pending, error: KvError) -> None:
    _fail_writes(pending, ProposalDropped() if isinstance(error, LeaderChanged) else error)


def _forget_renewals(lessor: Lessor, lease_id: int, now: float) -> int:
    lessor._table.get(lease_id)
    return 5


def _restore_without_leases(data: bytes) -> Machine:
    machine = _restore(data)
    for lease in list(machine.leases):
        for key in list(lease.keys):
            machine.leases.detach(key, lease.id)
        machine.leases.remove(lease.id)
    return machine


def _promise_the_next(hub: WatchHub, watch_ids: Iterable[int]) -> int | None:
    told = _progress(hub, watch_ids)
    return None if told is None else told + 1


def _listen_to_anybody(known: Incarnations, peer: int, incarnation: int) -> None:
    return


def _know_only_itself(identities: Identities) -> StoreIdentity:
    return attrs.evolve(identities.me, identity=None).store()


def _call_it_torn(data: memoryview, offset: int) -> None:
    return


async def _try_again(client: Router, request: tuple[Any, ...]) -> Any:
    while True:
        try:
            return await _write(client, request)
        except UnknownOutcome:
            continue


def _overlook_proposals(checkpoints: ProposedCheckpoints, lease_id: int) -> bool:
    return False


def _trust_the_applied_leases(replica: Replica) -> bool:
    return replica.is_leader


def _overlook_future_watches(streams: WatchStreams, session: Any) -> bool:
    if streams._is_notifying or streams._behind.keys() & session.watches.values():
        return False
    session.outbox.add([0, ALL_WATCHES, PROGRESS_PUSH, streams.hub.revision])
    return True


_notify = WatchHub.notify
_fail_writes = Pending.fail_writes
_restore = Machine.restore
_progress = WatchHub.progress
_write = Router.write

OF_AGING: dict[str, Bug] = {
    "a renewal ignores a proposed checkpoint": (
        ProposedCheckpoints,
        "__contains__",
        _overlook_proposals,
    ),
    "a new leader uses an outdated checkpoint": (
        Replica,
        "_knows_all_leases",
        _trust_the_applied_leases,
    ),
    "progress rewinds a watch": (WatchStreams, "_send_common_progress", _overlook_future_watches),
}
"""The bugs that need the story in aging.py."""
PLANTED: dict[str, Bug] = {
    "fsync is skipped": (SimFile, "sync", _skip_fsync),
    "a watch loses an event": (WatchHub, "notify", _drop_an_event),
    "a watch shows events twice": (WatchHub, "notify", _tell_twice),
    "an unknown outcome is called a refusal": (Pending, "fail_writes", _call_the_unknown_refused),
    "renewals of leases are forgotten": (Lessor, "renew", _forget_renewals),
    "a snapshot comes without its leases": (Machine, "restore", _restore_without_leases),
    "the client repeats writes of unknown outcome": (Router, "write", _try_again),
    "progress is told too early": (WatchHub, "progress", _promise_the_next),
    "a wiped member is listened to": (Incarnations, "observe", _listen_to_anybody),
    "damage is cut off as a torn tail is": (records, "_damage", _call_it_torn),
    **OF_AGING,
}
BESIDES: dict[str, Bug] = {
    "a wiped member is listened to": (Identities, "own", _know_only_itself),
}
"""A second guard that would hide the bug."""


@contextmanager
def planted(name: str) -> Iterator[None]:
    with _replaced(*PLANTED[name]), _replaced(*BESIDES[name]) if name in BESIDES else nullcontext():
        yield


@contextmanager
def _replaced(owner: Any, attribute: str, wrong: Callable[..., Any]) -> Iterator[None]:
    right = owner.__dict__[attribute]
    setattr(owner, attribute, staticmethod(wrong) if isinstance(right, classmethod) else wrong)
    try:
        yield
    finally:
        setattr(owner, attribute, right)


def play(name: str, seed: int) -> None:
    """Run the story that can detect this bug."""
    (aging if name in OF_AGING else scenario).play(seed)


def finding(name: str, seed: int) -> str:
    """The checker that detects the bug with this seed; empty if none does."""
    with planted(name):
        try:
            play(name, seed)
        except BaseException as error:
            if isinstance(error, KeyboardInterrupt):
                raise
            return _cause(error)
    return ""


def _cause(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return type(error).__name__


FOUND_BY: dict[str, tuple[int, str]] = {
    "fsync is skipped": (1, "WalDamaged"),
    "a watch loses an event": (0, "WatchViolation"),
    "a watch shows events twice": (0, "WatchViolation"),
    # Rare. Try seeds whose plan makes the leader of three members deaf to its peers for seconds.
    "an unknown outcome is called a refusal": (3851, "RevisionViolation"),
    "renewals of leases are forgotten": (3, "LeaseViolation"),
    "a snapshot comes without its leases": (14, "Disagreement"),
    "the client repeats writes of unknown outcome": (36, "RevisionViolation"),
    "progress is told too early": (0, "WatchViolation"),
    "a wiped member is listened to": (8, "AssertionError"),
    "damage is cut off as a torn tail is": (50, "AssertionError"),
    "a renewal ignores a proposed checkpoint": (3, "LeaseViolation"),
    "a new leader uses an outdated checkpoint": (3, "LeaseViolation"),
    "progress rewinds a watch": (0, "WatchViolation"),
}
"""The seed to try first, and what notices; an AssertionError is the core's own: entries that were
acknowledged are gone."""
SEEDS = 80


def found_by(name: str, checker: str) -> int | None:
    """A seed with which that checker detects the bug: the known one, or the first that does."""
    for seed in (FOUND_BY[name][0], *range(SEEDS)):
        if finding(name, seed) == checker:
            return seed
    return None


if __name__ == "__main__":
    limit = int(sys.argv[1]) if len(sys.argv) > 1 else 200
    for bug in PLANTED:
        found = next(((s, f) for s in range(limit) if (f := finding(bug, s))), None)
        print(f'    "{bug}": {found},', flush=True)
