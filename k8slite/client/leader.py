"""Leader election with a Lease object, like client-go.

`decide` is pure: it returns what a candidate may do with the current Lease. The rest handles
renewal and cancellation.

Guarantees: A candidate takes a Lease only if it has not changed for the whole lease duration *by
the candidate's monotonic clock*. The update contains the resourceVersion, so only one of several
candidates succeeds. A leader that could not renew for `renew_seconds` stops its work (`run` is
cancelled) before others may take over, since renew_seconds < lease_seconds.

On a fast cluster, a CPU-starved leader writes a longer duration into the Lease, and renews it less
often. On a realistic one, leader and standbys wait past their limits while starvation excuses the
silence. The leader's writes stop at the usual time all the same, until it has renewed the Lease.

If a leader's process was suspended (SIGSTOP, swapping), or its clock is too slow, it may not notice
that it is no longer the leader. So it gets a fenced API (`fence`), whose writes carry the Lease as
a claim. Our API server checks the claim in the same store transaction as the write. This includes
requests that were already sent.

Other API servers ignore the claim. Then late writes are only prevented by their own preconditions.
So all our controllers follow this rule: updates contain the resourceVersion, deletions the uid, and
creations use a deterministic name, or have an owner that detects duplicates.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from enum import Enum
from math import ceil, inf

import trio
from attrs import define, evolve, frozen

from k8slite.api.fencing import Claim
from k8slite.api.kinds import LEASES
from k8slite.api.meta import Obj, copy, format_micro_time, resource_version
from k8slite.api.status import CONFLICT, NOT_FOUND, ApiError, ignoring
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.fence import Fenced
from raftkv.base.alarm import until_beat
from raftkv.base.host import Host
from raftkv.base.postponing import is_excused, move_on_unless, postpones
from raftkv.base.reports import report
from raftkv.base.starvation import stretched

log = logging.getLogger(__name__)

RELEASE_SECONDS_MAX = 2.0
JITTER = 1.2
STANDBY_DELAY = 0.1
"""Standbys look at a Lease together, this share of the retry period after its renewal."""
SLOW_PERIODS = 3
"""Renewals take at most one part in so many of the time, while so many fit before the deadline."""
SHORT_TERM_LEASES = 5
LONG_LEASE_SECONDS = 15.0
"""The maximum lease duration, as it may take that long until a dead leader is replaced."""


@frozen(kw_only=True)
class LeaderElectionConfig:
    """The Lease, the identity of this candidate, and three times in seconds: client-go's
    LeaseDuration, RenewDeadline and RetryPeriod, which must decrease in this order.

    `releases` is client-go's ReleaseOnCancel. Without `resumes`, the Lease of an earlier process
    with this identity must expire first, as where each process adds a random suffix to its name.
    """

    namespace: str = "kube-system"
    name: str
    identity: str
    lease_seconds: float = 15.0
    renew_seconds: float = 10.0
    retry_seconds: float = 2.0
    releases: bool = True
    resumes: bool = True

    def __attrs_post_init__(self) -> None:
        if not self.lease_seconds > self.renew_seconds > JITTER * self.retry_seconds > 0:
            raise ValueError(
                f"leader election {self.name}: lease_seconds={self.lease_seconds} must be more "
                f"than renew_seconds={self.renew_seconds}, and that more than "
                f"{JITTER} * retry_seconds={self.retry_seconds}"
            )

    def lasting(self, times: int) -> LeaderElectionConfig:
        """Return a copy with longer lease and renew times, capped by `LONG_LEASE_SECONDS`."""
        times = min(times, max(1, int(LONG_LEASE_SECONDS / self.lease_seconds)))
        return evolve(
            self,
            lease_seconds=self.lease_seconds * times,
            renew_seconds=self.renew_seconds * times,
        )


@define
class LeaderState:
    """A candidate's state: the Lease as last seen, and when it last changed (monotonic time).

    `transitions` is the number of the term. It increases with each term, even if the holder's name
    is the same, and is the fencing token (`Claim`). `leads_until` is when the term ends unless
    renewed.

    `patience` is a factor for the initial lease duration of the next term. Starting as a leader
    takes much CPU time. On an overloaded machine renewals could fail repeatedly, and no candidate
    would ever finish its start. So the duration is increased after a short term. Other candidates
    read it from the Lease.
    """

    leading: bool = False
    transitions: int = 0
    leads_until: float = 0.0
    holder: str = ""
    seen: Obj | None = None
    changed_at: float = 0.0
    patience: int = 1

    def observe(self, lease: Obj, now: float) -> None:
        """Update the state from the Lease; its age counts from when we observed the change."""
        if self.seen is None or resource_version(self.seen) != resource_version(lease):
            self.seen = lease
            self.changed_at = now
        self.holder = lease["spec"].get("holderIdentity") or ""


class Decision(Enum):
    CREATE = "create"
    TAKE = "take"
    RENEW = "renew"
    WAIT = "wait"


def decide(
    state: LeaderState, identity: str, lease: Obj | None, now: float, usual_seconds: float = inf
) -> Decision:
    """Decide what to do with the Lease, which may be None. Call `state.observe` first (pure).

    A restarted leader takes its Lease back at once, unless that lasts longer than `usual_seconds`.
    It then waits like the standbys, so that a busy machine does not change who takes over.
    """
    if lease is None:  # the term ends with its Lease, as our claim would fail
        return Decision.WAIT if state.leading else Decision.CREATE
    duration = lease["spec"].get("leaseDurationSeconds") or 0
    has_led = state.leading or state.leads_until > 0
    if state.holder == identity and (has_led or duration <= usual_seconds):
        # The Lease has our name, but from another term: an earlier process had the same name, and
        # its last requests may still arrive.
        if not state.leading:
            return Decision.TAKE
        term = lease["spec"].get("leaseTransitions") or 0
        return Decision.RENEW if term == state.transitions else Decision.WAIT
    if not state.holder or now >= state.changed_at + duration:
        return Decision.TAKE
    return Decision.WAIT


def why_vacant(state: LeaderState, identity: str, lease: Obj | None, now: float) -> str:
    """Return why a candidate may take the Lease, for the log (pure)."""
    if lease is None:
        return "the Lease does not exist"
    if not state.holder:
        return "its last holder has released the Lease"
    if state.holder == identity:
        return "the Lease is left from an earlier term of this candidate"
    return f"{state.holder} has not renewed the Lease for {now - state.changed_at:.1f} s"


def next_lease(
    config: LeaderElectionConfig, decision: Decision, lease: Obj | None, now: str
) -> Obj:
    """Return the Lease to write; `now` is a MicroTime (pure)."""
    fresh: Obj = {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": config.name, "namespace": config.namespace},
        "spec": {"leaseTransitions": 0},
    }
    written = fresh if lease is None else copy(lease)
    spec = written["spec"]
    spec["holderIdentity"] = config.identity
    spec["leaseDurationSeconds"] = ceil(config.lease_seconds)  # never less than renew_seconds
    spec["renewTime"] = now
    if decision is not Decision.RENEW:
        spec["acquireTime"] = now
    if decision is Decision.TAKE:
        spec["leaseTransitions"] = (spec.get("leaseTransitions") or 0) + 1
    return written


async def run_leader_elected(
    api: Api,
    host: Host,
    config: LeaderElectionConfig,
    run: Callable[[Api], Awaitable[None]],
    state: LeaderState | None = None,
) -> None:
    """Wait for leadership, then call `run` with an API whose writes work only while it leads.

    Returns when leadership is lost (`run` has then been cancelled and has ended), or when `run`
    returns. At the end the Lease is released if `config` says so, and the next leader need not
    wait. `state` shows others who leads.
    """
    state = state or LeaderState()
    elector = _Elector(api, host, config, state)
    await elector.acquire()
    began = trio.current_time()
    claim = Claim(config.namespace, config.name, state.transitions, config.identity)
    fenced = Fenced(api.claiming(claim), state)
    log.info("leading lease=%s identity=%s", config.name, config.identity)
    try:
        async with trio.open_nursery() as nursery:

            async def lead() -> None:
                await run(fenced)
                nursery.cancel_scope.cancel()

            nursery.start_soon(lead)
            reason = await elector.renew_until_lost()
            log.warning(
                "leadership lost lease=%s identity=%s reason=%s",
                config.name,
                config.identity,
                reason,
            )
            nursery.cancel_scope.cancel()
    finally:
        state.leading = False
        was_short = trio.current_time() - began < SHORT_TERM_LEASES * config.lease_seconds
        longer = config.lasting(2 * state.patience).lease_seconds / config.lease_seconds
        state.patience = round(longer) if was_short else 1
        if config.releases:
            with trio.move_on_after(RELEASE_SECONDS_MAX, shield=True):
                await elector.release()


class _Elector:
    def __init__(
        self, api: Api, host: Host, config: LeaderElectionConfig, state: LeaderState
    ) -> None:
        self._api = api
        self._host = host
        self._usual = config
        self._config = config
        self._patience = state.patience
        self._may_resume = config.resumes
        self.state = state

    def _adapt(self) -> None:
        """Choose the timings of the next attempt, which may shorten the Lease even if it fails."""
        usual = self._usual
        starved = usual.lasting(round(stretched(usual.lease_seconds) / usual.lease_seconds))
        retry = usual.retry_seconds * starved.lease_seconds / usual.lease_seconds
        longer = max(starved, usual.lasting(self._patience), key=lambda each: each.lease_seconds)
        self._config = evolve(longer, retry_seconds=retry)
        ends = trio.current_time() + longer.renew_seconds
        self.state.leads_until = min(self.state.leads_until, ends)

    async def acquire(self) -> None:
        self._adapt()
        while True:
            began = trio.current_time()
            if await self._try():
                return
            pause = self._config.retry_seconds
            if self.state.changed_at >= began:  # the holder is alive, so nobody races for it
                await trio.sleep(until_beat(self._host.now() - STANDBY_DELAY * pause, pause))
            else:
                await trio.sleep(pause * (1 + (JITTER - 1) * self._host.rng.random()))
            self._adapt()

    async def renew_until_lost(self) -> str:
        """Renew every retry period until none has succeeded for renew_seconds. Returns the reason.

        The deadline counts from the *start* of the last successful attempt, as the write may have
        been executed then. So does the period. Slow renewals get a longer one: a fenced write fails
        if the Lease changes while it is under way, so it needs pauses between them.
        """

        def may_wait() -> bool:
            return self._postpones_loss(trio.current_time() - renewed_at)

        began = renewed_at = self.state.leads_until - self._config.renew_seconds
        while True:
            deadline = renewed_at + self._config.renew_seconds
            took = trio.current_time() - renewed_at
            period = min(SLOW_PERIODS * took, self._config.renew_seconds / SLOW_PERIODS)
            retry = self._config.retry_seconds
            if period < retry:  # the renewals of all Leases then share a log entry
                period = max(period, until_beat(self._host.now() - took, retry))
            await trio.sleep_until(renewed_at + period)
            if renewed_at - began >= SHORT_TERM_LEASES * self._usual.lease_seconds:
                self._patience = 1  # the start is complete
            while True:
                started = trio.current_time()
                if started >= deadline and not may_wait():
                    return f"no renewal has succeeded for {started - renewed_at:.1f} s"
                self._adapt()
                deadline = min(deadline, started + self._config.renew_seconds)
                async with move_on_unless(deadline, may_wait):
                    if await self._try():
                        renewed_at = started
                        break
                    if not self.state.leading:  # so there is no need to wait for the deadline
                        return "the Lease was taken or deleted"
                    await trio.sleep_until(started + self._config.retry_seconds)

    async def _try(self) -> bool:
        """Read the Lease, decide and write once, and return whether we hold it now."""
        began = trio.current_time()
        deadline = began + self._config.renew_seconds / 2
        async with move_on_unless(deadline, lambda: is_excused(trio.current_time() - began)):
            try:
                return await self._round()
            except REQUEST_ERRORS as error:
                level = logging.WARNING if self.state.leading else logging.INFO
                log.log(level, "lease=%s error=%s", self._config.name, error)
        return False

    async def _round(self) -> bool:
        config, state = self._config, self.state
        now = trio.current_time()
        lease: Obj | None = state.seen
        if state.leading and lease is not None:
            # A normal renewal updates the Lease as last written, without reading it.
            try:
                await self._write(Decision.RENEW, lease, now)
                return True
            except ApiError as error:
                log.info("lease=%s cannot be read, retrying error=%s", config.name, error)
        elif lease is not None and self._decide(await self._read("0"), now) is Decision.WAIT:
            return False  # the API server's cache is enough to go on waiting, and needs no quorum
        lease = await self._read()
        decision = self._decide(lease, now)
        if decision is Decision.WAIT:
            state.leading = False
            return False
        if decision is not Decision.RENEW:
            reason = why_vacant(state, config.identity, lease, now)
            log.info("election began lease=%s reason=%s", config.name, reason)
            where = f"{config.namespace}/{config.name}"
            report("leaseSought", lease=where, candidate=config.identity, reason=reason)
        await self._write(decision, lease, now)
        return True

    async def _read(self, version: str | None = None) -> Obj | None:
        config = self._config
        try:
            lease = await self._api.get(
                LEASES, config.name, config.namespace, resource_version=version
            )
        except ApiError as error:
            if error.code != NOT_FOUND:
                raise
            return None
        # The holder may have renewed at any time before the response arrived.
        self.state.observe(lease, trio.current_time())
        return lease

    def _decide(self, lease: Obj | None, now: float) -> Decision:
        usual, state = self._usual, self.state
        resumable = ceil(usual.lease_seconds) if self._may_resume else 0
        decision = decide(state, usual.identity, lease, now, resumable)
        has_expired = decision is Decision.TAKE and state.holder not in ("", usual.identity)
        if has_expired and self._postpones_loss(now - state.changed_at):
            return Decision.WAIT
        return decision

    def _postpones_loss(self, silence: float) -> bool:
        return postpones(f"the loss of the Lease {self._usual.name}", silence)

    async def _write(self, decision: Decision, lease: Obj | None, now: float) -> None:
        self._may_resume = True  # the write may be applied although it fails
        stamp = format_micro_time(self._host.now())
        written = next_lease(self._config, decision, lease, stamp)
        if decision is Decision.CREATE:
            answer = await self._api.create(LEASES, written)
        else:
            answer = await self._api.update(LEASES, written)
        self.state.observe(answer, now)
        self.state.transitions = answer["spec"].get("leaseTransitions") or 0
        self.state.leads_until = now + self._config.renew_seconds
        self.state.leading = True

    async def release(self) -> None:
        """Release the Lease if we hold it. Otherwise the next leader must wait for its expiry."""
        lease = self.state.seen
        if lease is None:
            return
        config = self._config
        ours = Claim(config.namespace, config.name, self.state.transitions, config.identity)
        try:
            # The term counts too, since a successor may have the same name.
            while ours.holds(lease) and not await self._give_up(lease):
                # A renewal that was cancelled may have been applied all the same.
                lease = await self._api.get(LEASES, config.name, config.namespace)
        except REQUEST_ERRORS as error:
            log.info("release lease=%s error=%s", self._config.name, error)

    async def _give_up(self, lease: Obj) -> bool:
        """Write the Lease without a holder. Returns False if it has changed since it was read."""
        released = copy(lease)
        now = format_micro_time(self._host.now())
        released["spec"].update(
            holderIdentity="", leaseDurationSeconds=1, renewTime=now, acquireTime=now
        )
        with ignoring(CONFLICT):
            await self._api.update(LEASES, released)
            return True
        return False
