"""Manages leases on the leader: proposes to revoke expired leases, and answers renewals.

Owns: the `Lessor`, and its proposals. Runs in the replica's task. A lease ends only by a committed
entry, so proposals of a deposed leader have no effect.

Expired leases are revoked in small batches, and the next batch is proposed only when the previous
one has been applied. Other requests therefore wait for one batch at most. A fixed rate would do
that too, but would let expired leases pile up when clients grant them faster. A batch grows
with the commit latency, so that a slow network or disk does not slow down expiry.

Three rules allow for entries that are not yet applied (tests/sim/test_unapplied.py). A renewal is
acknowledged only after any checkpoint has been reset, including a checkpoint that is only proposed.
A new leader sets the deadlines only after it has applied all entries of earlier terms. No expiry or
checkpoint is proposed behind a client's revocation, because the same ID may be granted again.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

import attrs

from raftkv.base.kv import thresholds
from raftkv.base.kv.commands import Command, LeaseCommand
from raftkv.base.starvation import stretched
from raftkv.errors import ProposalDropped
from raftkv.mvcc.commands import unwrapped
from raftkv.mvcc.leases import Lessor
from raftkv.mvcc.machine import Machine
from raftkv.server.inbox import Inbox, Proposal, Read, ReplyTo
from raftkv.wire.protocol import error_result

BATCH_SECONDS: Final = 0.005
"""A batch may have `expiry_batch` for each such time that a commit takes. Applying that many costs
less, so other requests wait for the batch no longer than for their own commit."""
GROWTH_MAX: Final = 32
LATENCY_SAMPLES: Final = 8


@attrs.define(eq=False, slots=True)
class LeaseManager(ReplyTo):
    """Expires and renews leases. The replica calls it at role changes, ticks and lease commands."""

    machine: Machine
    inbox: Inbox
    election_seconds: float
    lessor: Lessor = attrs.field(init=False)
    now: float = 0.0
    unapplied: Callable[[], Iterable[Command]] = tuple
    """Lists the commands that this leader has appended to the log, but not yet applied."""
    _checkpoints: ProposedCheckpoints = attrs.field(init=False)
    _proposed_at: float | None = attrs.field(default=None, init=False)
    _latencies: deque[float] = attrs.field(
        factory=lambda: deque(maxlen=LATENCY_SAMPLES), init=False
    )

    def __attrs_post_init__(self) -> None:
        self.lessor = Lessor(self.machine.leases)
        self._checkpoints = ProposedCheckpoints()

    def replace_machine(self, machine: Machine) -> None:
        self.machine = machine
        self.lessor.replace_table(machine.leases)

    def promote(self, now: float) -> None:
        """Start the deadlines. Earlier terms must be applied, as they may reset a checkpoint."""
        self.now = now
        self.lessor.promote(now, self.election_seconds)

    def demote(self) -> None:
        self.lessor.demote()
        self._proposed_at = None

    def applied(self, command: Command, now: float) -> None:
        was_revoking = self.lessor.revoking
        self.lessor.applied(command, now)
        if self._proposed_at is not None and self.lessor.revoking < was_revoking:
            self._latencies.append(now - self._proposed_at)  # until the batch's first revocation
            self._proposed_at = None
        if command[0] == "lease_revoke":
            self._revoke_next_batch(now)

    def _revoke_next_batch(self, now: float) -> None:
        if self.lessor.is_revoking:
            return
        # The minimum ignores single slow commits, and those that a large batch has slowed down.
        growth = int(min(self._latencies, default=0) / stretched(BATCH_SECONDS))
        budget = thresholds.current.expiry_batch * min(max(1, growth), GROWTH_MAX)
        if expired := self.lessor.due(self.now, budget):
            self._proposed_at = now
            self._propose_unless_revoked(self, [("lease_revoke", lease) for lease in expired])

    def tick(self, now: float) -> None:
        """Propose revocations and checkpoints that are due."""
        self.now = now
        self._revoke_next_batch(now)
        if due := self.lessor.checkpoints(now):
            self._checkpoints.counts.update(lease for lease, _ in due)
            self._propose_unless_revoked(
                self._checkpoints, [("lease_checkpoint", lease, left) for lease, left in due]
            )

    def _propose_unless_revoked(self, reply_to: ReplyTo, commands: Sequence[LeaseCommand]) -> None:
        """Propose commands so that none follows a client's revocation of its lease in the log.

        A client may grant the same ID again, and the command would then end the new lease early.
        """
        writes = map(unwrapped, self.unapplied())
        revoked = {write[1] for write in writes if write[0] == "lease_revoke"}
        proposals = []
        for command in commands:
            lease_id = command[1]
            if lease_id in revoked:
                reply_to.reply(lease_id, error_result(ProposalDropped()))
            else:
                proposals.append(Proposal(reply_to, lease_id, command))
        self.inbox.propose_first(proposals)

    def reply(self, request_id: int, result: Any) -> None:
        """The result of a revocation proposed here. `request_id` is the lease id."""
        if result[0] == "error":
            self.lessor.revoke_failed(request_id, self.now)

    # --- requests of clients; leadership was confirmed after they arrived -----------------------

    def keep_alive(self, read: Read, now: float) -> list[Any] | None:
        """Renew a lease. Returns `[revision, ttl]`, or None if the reply awaits a log entry.

        Raises LeaseNotFound, InvalidRequest.
        """
        (lease_id,) = read.arguments
        ttl = self.lessor.renew(lease_id, now)
        result = [self.machine.revision, ttl]
        if not self.has_checkpoint(lease_id):
            return result
        clearing = Clearing(read.session, result)
        self.inbox.propose([Proposal(clearing, read.request_id, ("lease_checkpoint", lease_id, 0))])
        return None

    def has_checkpoint(self, lease_id: int) -> bool:
        """Whether a stored or proposed checkpoint must be reset before a renewal is answered."""
        return self.lessor.must_clear(lease_id) or lease_id in self._checkpoints

    def time_to_live(self, read: Read, now: float) -> list[Any]:
        lease_id, want_keys = read.arguments
        if lease_id not in self.machine.leases:
            return [self.machine.revision, -1, 0, []]
        lease = self.machine.leases.get(lease_id)
        keys = sorted(lease.keys) if want_keys else []
        return [self.machine.revision, self.lessor.remaining(lease_id, now), lease.ttl, keys]


class ProposedCheckpoints(ReplyTo):
    """Counts each lease's checkpoints from their proposal until they are applied or have failed."""

    def __init__(self) -> None:
        self.counts: Counter[int] = Counter()

    def __contains__(self, lease_id: int) -> bool:
        return lease_id in self.counts

    def reply(self, request_id: int, result: Any) -> None:
        self.counts[request_id] -= 1
        if not self.counts[request_id]:
            del self.counts[request_id]


@attrs.frozen(eq=False, slots=True)
class Clearing(ReplyTo):
    """A renewal that is answered when the lease's old checkpoint has been reset."""

    session: ReplyTo
    result: list[Any]

    def reply(self, request_id: int, result: Any) -> None:
        self.session.reply(request_id, result if result[0] == "error" else self.result)


class Ignored(ReplyTo):
    def reply(self, request_id: int, result: Any) -> None:
        """Ignore the result of a proposal that its sender repeats if necessary."""


IGNORED = Ignored()
