"""Runs the probes of a pod, with a task for each probe of each running container.

Owns the results. `sync` sets the running containers; `changed` is called when a result changes.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Collection

import attrs
import trio

from k8slite.api.meta import Obj, get_condition
from k8slite.kubelet.plan import Health
from k8slite.kubelet.pods import find_container, saved_status
from k8slite.kubelet.probes.machine import ProbeKind, ProbeSpec, ProbeState, is_over, observe
from k8slite.kubelet.probes.outcome import Outcome, not_run
from k8slite.kubelet.probes.prober import probe
from k8slite.kubelet.probes.schedule import Ticker
from k8slite.kubelet.problem import describe
from k8slite.kubelet.runtime.interface import ContainerStatus, Runtime
from raftkv.base.host import Host

log = logging.getLogger(__name__)

HURRY_SECONDS = 1.0
"""The least time from a readiness probe to one out of turn. Kubernetes' kubelet syncs a pod at most
once after each listing of containers."""

Report = Callable[[Obj, str, str], None]
Count = Callable[[str, ProbeKind, bool, float], None]


@attrs.define
class _Watched:
    """The probes of one run of a container."""

    container: Obj
    status: ContainerStatus
    states: dict[ProbeKind, ProbeState]
    scopes: list[trio.CancelScope] = attrs.field(factory=list)
    hurry: trio.Event = attrs.field(factory=trio.Event)
    """Set to run the readiness probe before its next tick."""


class ProbeManager:
    """Runs the startup, liveness and readiness probes of containers.

    `report` is called with a reason and a message when a probe fails or has a warning, to record an
    event. `count` is called after each probe with the container's name, the kind, whether it
    succeeded, and its seconds. For `waits_for_tick`, see `KubeletTimings.probes_wait_for_tick`.
    """

    def __init__(
        self,
        host: Host,
        runtime: Runtime,
        nursery: trio.Nursery,
        *,
        changed: Callable[[], None],
        report: Report,
        count: Count = lambda *_: None,
        waits_for_tick: bool = False,
    ) -> None:
        self._host = host
        self._runtime = runtime
        self._nursery = nursery
        self._changed = changed
        self._report = report
        self._count = count
        self._waits_for_tick = waits_for_tick
        self._began = trio.current_time()
        self._tickers: dict[tuple[str, ProbeKind], Ticker] = {}
        """By container name, because they keep their phase when a container restarts."""
        self._watched: dict[str, _Watched] = {}
        self._stopped: tuple[ProbeKind, ...] = ()

    def sync(
        self, pod: Obj, running: list[ContainerStatus], pod_ip: str, keep: Collection[str] = ()
    ) -> None:
        """Start and stop probes so that exactly these containers are probed.

        `keep` gives the IDs of exited containers whose probes go on while they are being replaced.
        """
        ids = [*keep, *(status.id for status in running)]
        for gone in [key for key in self._watched if key not in ids]:
            for scope in self._watched.pop(gone).scopes:
                scope.cancel()
        for status in running:
            container = find_container(pod, status.name)
            if container is None or status.id in self._watched:
                continue
            specs = [
                ProbeSpec.of(kind, container[kind.field])
                for kind in ProbeKind
                if container.get(kind.field)
            ]
            states = {spec.kind: _first_state(spec.kind, pod, status) for spec in specs}
            watched = self._watched[status.id] = _Watched(container, status, states)
            for spec in specs:
                if is_over(spec, states[spec.kind]):
                    continue
                scope = trio.CancelScope()
                watched.scopes.append(scope)
                self._nursery.start_soon(self._run, watched, spec, pod_ip, scope)

    def probe_unready(self) -> None:
        """Run the readiness probes of started containers that are not ready, out of turn."""
        ready = self.ready()
        for key, watched in self._watched.items():
            if _started(watched) and key not in ready:
                watched.hurry.set()

    def stop(self, *kinds: ProbeKind) -> None:
        """Stop probes of these kinds, as the pod is being stopped. Their results remain."""
        self._stopped = kinds

    def health(self) -> Health:
        def failed(kind: ProbeKind) -> frozenset[str]:
            return frozenset(
                key
                for key, watched in self._watched.items()
                if kind in watched.states and watched.states[kind].verdict is False
            )

        return Health(
            failed_liveness=failed(ProbeKind.LIVENESS),
            failed_startup=failed(ProbeKind.STARTUP),
            started=frozenset(key for key, w in self._watched.items() if _started(w)),
        )

    def ready(self) -> frozenset[str]:
        """IDs of ready containers: started, and without a failed readiness probe."""
        return frozenset(
            key
            for key, watched in self._watched.items()
            if _started(watched)
            and (
                ProbeKind.READINESS not in watched.states
                or watched.states[ProbeKind.READINESS].verdict is True
            )
        )

    def grace_of(self, container_id: str) -> int | None:
        """Return the `terminationGracePeriodSeconds` of the failed probe, if set."""
        watched = self._watched.get(container_id)
        if watched is None:
            return None
        for kind in (ProbeKind.LIVENESS, ProbeKind.STARTUP):
            if kind in watched.states and watched.states[kind].verdict is False:
                found: int | None = watched.container[kind.field].get(
                    "terminationGracePeriodSeconds"
                )
                return found
        return None

    async def _run(
        self, watched: _Watched, spec: ProbeSpec, pod_ip: str, scope: trio.CancelScope
    ) -> None:
        with scope:
            age = self._host.now() - watched.status.started_at
            delay_end = trio.current_time() + spec.initial_delay - age
            ticker = self._ticker_of(watched, spec, age, delay_end)
            if not self._waits_for_tick:
                await trio.sleep_until(delay_end)
            probed_at = -math.inf
            while True:
                await _wait_for_turn(watched, spec, ticker, probed_at)
                if spec.kind in self._stopped:
                    return
                is_allowed = spec.kind is ProbeKind.STARTUP or _started(watched)
                if is_allowed and trio.current_time() >= delay_end:
                    is_first = math.isinf(probed_at)
                    probed_at = trio.current_time()
                    await self._once(watched, spec, pod_ip)
                    if is_first and _is_probed_again(watched, spec):
                        watched.hurry.set()
                    if is_over(spec, watched.states[spec.kind]):
                        return

    def _ticker_of(
        self, watched: _Watched, spec: ProbeSpec, age: float, delay_end: float
    ) -> Ticker:
        now = trio.current_time()
        if age > spec.period:  # adopted: spread the first probes
            return Ticker(spec.period, max(delay_end, now + spec.period * self._host.rng.random()))
        if not self._waits_for_tick:
            return Ticker(spec.period, max(delay_end, now))
        first = Ticker(spec.period, self._began + spec.period)
        ticker = self._tickers.setdefault((watched.status.name, spec.kind), first)
        ticker.skip(now)
        return ticker

    async def _once(self, watched: _Watched, spec: ProbeSpec, pod_ip: str) -> None:
        began = trio.current_time()
        try:
            outcome = await self._ask(watched, spec, pod_ip)
        except Exception as error:  # of any type, for the reasons given at `problem.step`
            outcome = not_run(describe(error))
        if outcome.has_run:
            seconds = trio.current_time() - began
            self._count(watched.status.name, spec.kind, outcome.success, seconds)
        before = watched.states[spec.kind]
        if spec.kind in self._stopped:
            return
        name = spec.kind.value.capitalize()
        if not outcome.has_run:  # as in Kubernetes, it counts neither as a success nor a failure
            text = f"{name} probe errored and resulted in unknown state: {outcome.text}"
            self._report(watched.container, "Unhealthy", text)
            return
        if not outcome.success:
            self._report(watched.container, "Unhealthy", f"{name} probe failed: {outcome.text}")
        elif outcome.warning:
            self._report(
                watched.container, "ProbeWarning", f"{name} probe warning: {outcome.warning}"
            )
        after = observe(spec, before, outcome.success)
        watched.states[spec.kind] = after
        if after.verdict is not before.verdict:
            log.info(
                "probe verdict container=%s kind=%s ok=%s",
                watched.status.name,
                spec.kind.value,
                after.verdict,
            )
            self._changed()

    async def _ask(self, watched: _Watched, spec: ProbeSpec, pod_ip: str) -> Outcome:
        played = await self._runtime.probe(watched.status.id, spec.kind.value)
        if played is not None:
            return Outcome(played, "" if played else "the container is not ready yet")
        return await probe(
            self._host,
            self._runtime,
            watched.container,
            watched.status.id,
            spec.handler,
            pod_ip=pod_ip,
            timeout=spec.timeout,
        )


async def _wait_for_turn(
    watched: _Watched, spec: ProbeSpec, ticker: Ticker, probed_at: float
) -> None:
    """Wait for the next tick. A readiness probe that is hurried begins a new period instead."""
    with trio.move_on_at(ticker.due):
        if spec.kind is not ProbeKind.READINESS:
            await trio.sleep_forever()
        await watched.hurry.wait()
        await trio.sleep_until(probed_at + HURRY_SECONDS)
        ticker.due = trio.current_time()
    ticker.take(trio.current_time())
    if spec.kind is ProbeKind.READINESS:
        watched.hurry = trio.Event()


def _is_probed_again(watched: _Watched, spec: ProbeSpec) -> bool:
    """Whether a first probe is soon repeated, as Kubernetes syncs a pod again after a start."""
    is_at_start = not spec.initial_delay and ProbeKind.STARTUP not in watched.states
    return (
        spec.kind is ProbeKind.READINESS and is_at_start and not watched.states[spec.kind].verdict
    )


def _first_state(kind: ProbeKind, pod: Obj, status: ContainerStatus) -> ProbeState:
    """Return a probe's initial state. A container keeps what an earlier kubelet reported of it."""
    saved = saved_status(pod, status.name)
    if saved.get("containerID", "").endswith(f"://{status.id}"):
        if kind is ProbeKind.STARTUP and saved.get("started"):
            return ProbeState(True)
        # After a long absence, the node controller has marked only the pod as unready.
        is_pod_ready = (get_condition(pod, "Ready") or {}).get("status") == "True"
        if kind is ProbeKind.READINESS and saved.get("ready") and is_pod_ready:
            return ProbeState(True)
    return ProbeState.initial(kind)


def _started(watched: _Watched) -> bool:
    state = watched.states.get(ProbeKind.STARTUP)
    return state is None or state.verdict is True
