"""Explains a request that failed at a terminating pod, from the kubelet's reports. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final

import attrs

from k8slite.lab.checkers.fixes.workloads import Workload, workload_of
from k8slite.lab.journal import Journal, Op, PodEvent, Readiness
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fault_records import propagation_delay
from k8slite.lab.journal.fixes import Fix
from k8slite.lab.journal.replies import Failure
from k8slite.lab.journal.service_records import (
    ContainerStopping,
    PodStopped,
    PodTerminating,
    ServerStopped,
)
from k8slite.lab.journal.verdict import seconds
from k8slite.lab.kits.service import fixes
from k8slite.lab.kits.service.causes import ServiceCause
from k8slite.lab.kits.service.episodes import LAG_SECONDS, ROUTED_SECONDS, short
from k8slite.lab.kits.service.fixes import (
    FINISH,
    MARGIN_SECONDS,
    finish_requests,
    serve_open_connections,
)
from k8slite.lab.kits.service.launchers import (
    USE_EXEC,
    blame_launcher,
    stopped_servers,
    untraced_hint,
)

KILLED: Final = 137
SKEW_SECONDS: Final = 0.5
"""How much later than a kubelet the runner may learn of a deletion."""
PROXY_SECONDS: Final = 2.0
"""How long proxies may keep a terminating pod on an idle machine, unless a step asks for more."""
REACTION_SECONDS: Final = 1.0
"""A server that still takes requests so long after SIGTERM has not reacted to it."""
CROSSING_SECONDS: Final = 0.1
"""A request that is sent this long before SIGTERM may reach a busy server's handler after it."""
LAST_ANSWERS: Final = 2
"""A server that is shutting down may still answer once on each idle connection."""


@attrs.define
class Stop:
    """When each stage in stopping a container came, or infinity if it did not."""

    container: str
    """Its name, or "" if the stages are estimated for the whole pod."""
    hook: float = math.inf
    only_sleeps: bool = False
    hook_error: str = ""
    hook_code: int = 0
    hook_timed_out: bool = False
    signal: float = math.inf
    deadline: float = math.inf
    """The end of the grace period."""
    exit: float = math.inf
    code: int = 0
    server: ServerStopped | None = None
    """What the kubelet saw of the process that listened."""

    @property
    def is_overdue(self) -> bool:
        return self.exit >= self.deadline - SKEW_SECONDS

    @property
    def server_name(self) -> str:
        return self.server.server if self.server else ""

    @property
    def has_hook(self) -> bool:
        return not math.isinf(self.hook)

    @property
    def hook_seconds(self) -> float:
        return self.signal - self.hook if self.has_hook else 0.0

    def was_signalled(self, op: Op) -> bool:
        """Whether SIGTERM came before the request ended. An estimate may put it too late."""
        may_be_late = not self.container and op.failure is Failure.LOST and self.hook <= op.end
        return self.signal <= op.end or may_be_late


@attrs.frozen
class Shutdown:
    """The termination of one pod. From `until` on, its name belongs to a new pod."""

    pod: str
    until: float
    stops: Sequence[Stop]
    servers: Sequence[str]
    workload: Workload
    delay: float
    """For how long the proxies were expected to send it new connections."""
    deleted: PodTerminating

    @property
    def name(self) -> str:
        return short(self.pod)

    @property
    def sleep(self) -> int:
        """The seconds of a preStop sleep that outlasts the proxies."""
        return math.ceil(self.delay) + MARGIN_SECONDS

    def launcher_fault(self, stop: Stop) -> Diagnosis | None:
        fault = blame_launcher(self.name, stop.server, is_early=not stop.is_overdue)
        return fault and self.workload.blamed(fault)

    def may_be_behind_shell(self, stop: Stop) -> bool:
        """Whether a shell may have kept SIGTERM from the server. Some shells `exec` unasked."""
        server = stop.server
        is_shell = stop.container in self.workload.settings.shells
        # A shell with a trap may well have forwarded the signal.
        return is_shell and (server is None or (server.missed and not server.ended))


def shutdowns(journal: Journal) -> list[Shutdown]:
    found = []
    for deleted in journal.of(PodTerminating):
        pod = deleted.pod
        ready = [s.t for s in journal.of(Readiness) if s.name == pod and s.state == "ready"]
        since = max((t for t in ready if t <= deleted.t), default=-math.inf)
        until = min((t for t in ready if t > deleted.t), default=math.inf)
        reports = [r for r in journal.of(ContainerStopping) if r.pod == pod and since < r.t < until]
        stops = _reported(reports) or [_estimated(journal, deleted)]
        seen = (s for s in journal.derived(stopped_servers) if s.pod == pod and since < s.t < until)
        by_container = {server.container: server for server in seen}
        for stop in stops:
            stop.server = by_container.get(stop.container)
        workload = workload_of(journal, pod)
        settings = workload.settings
        servers = settings.servers if reports and settings.servers else [s.container for s in stops]
        active = (span.fault.step for span in journal.faults if span.start <= deleted.t <= span.end)
        delay = max([PROXY_SECONDS, *map(propagation_delay, active)])
        found.append(Shutdown(pod, until, stops, servers, workload, delay, deleted))
    return found


def _reported(reports: Sequence[ContainerStopping]) -> list[Stop]:
    stops: dict[str, Stop] = {}
    for report in reports:
        stop = stops.setdefault(report.container, Stop(report.container))
        match report.stage:
            case "sleep" | "hook":
                stop.hook = min(stop.hook, report.t)
                stop.only_sleeps = report.stage == "sleep"
            case "hookFailed":
                stop.hook_error = " ".join(report.text.split())
                stop.hook_code = report.code
            case "hookTimedOut":
                stop.hook_timed_out = True
            case "signal":
                stop.signal = min(stop.signal, report.t)
                stop.deadline = report.t + report.grace
            case "exit":
                stop.exit = report.t
                stop.code = report.code
    return list(stops.values())


def _estimated(journal: Journal, deleted: PodTerminating) -> Stop:
    """Fill in the stages from the pod's status and Events, for the kubelets of 1.4."""
    stop = Stop("", signal=deleted.t - SKEW_SECONDS, only_sleeps=True)
    exits = (e for e in journal.of(PodStopped) if e.pod == deleted.pod and e.t >= deleted.t)
    if ended := next(exits, None):
        stop.exit = ended.t
        stop.code = ended.code
        stop.deadline = ended.t - ROUTED_SECONDS
    if deleted.pre_stop:
        stop.hook = stop.signal
        stop.signal = max(stop.hook, stop.exit - LAG_SECONDS)
        events = (event for event in journal.of(PodEvent) if event.pod == deleted.pod)
        stop.hook_error = next((e.reason for e in events if e.reason == "FailedPreStopHook"), "")
    return stop


def explain(shutdown: Shutdown, op: Op, requests: Sequence[Op]) -> Diagnosis | None:
    """Say how a shutdown has made `op` fail, if it has. `requests` are all that the pod got."""
    found = _explain(shutdown, op, requests)
    return found and shutdown.workload.blamed(found)


def _explain(shutdown: Shutdown, op: Op, requests: Sequence[Op]) -> Diagnosis | None:
    name = shutdown.name
    servers = [stop for stop in shutdown.stops if stop.container in shutdown.servers]
    signalled = [stop for stop in servers if stop.was_signalled(op)]
    if early := _stopped_first(shutdown, op):
        return failed_hook(shutdown, early) or Diagnosis(
            ServiceCause.CONTAINER_EXITED_FIRST,
            f"the container {early.container} of {name} stopped while the pod was still serving",
            fixes.make_sidecar(shutdown.workload, early.container),
        )
    if signalled:
        stop = min(signalled, key=lambda stop: stop.signal)
        later = [other for other in requests if stop.signal < other.sent < shutdown.until]
        is_cut = op.sent < stop.deadline or op.reused or op.failure is Failure.LOST
        if stop.code == KILLED and op.end >= stop.deadline and is_cut and not stop.hook_timed_out:
            return _killed(shutdown, stop, later)
        return failed_hook(shutdown, stop) or _stopped_early(shutdown, stop, op, requests)
    if any(stop.hook <= op.end and not stop.only_sleeps for stop in servers):
        first = min(stop.hook for stop in servers)
        # Only a pod that never answers a new connection again was stopped by its hook.
        served = (o.sent for o in requests if o.outcome == "ok" and not o.reused)
        if op.pod and not any(max(first, op.end) < t < shutdown.until for t in served):
            text = f"{name} stopped serving while its preStop hook ran"
            if op.end > first + shutdown.delay and (op.reused or op.failure is Failure.LOST):
                # The hook has waited for the proxies already.
                fix = "make the hook stop the server gracefully, so that open requests finish"
                return Diagnosis(ServiceCause.DROPPED_REQUESTS, text, fix)
            fix = f"begin the preStop hook with a sleep of {shutdown.sleep}s"
            return Diagnosis(ServiceCause.TERMINATING_POD, text, fix)
    return None


def _stopped_first(shutdown: Shutdown, op: Op) -> Stop | None:
    """Find a container that was stopped before the one that has answered with an error."""
    first = min(shutdown.stops, key=lambda stop: stop.exit)
    others = [s for s in shutdown.stops if s is not first and s.container in shutdown.servers]
    if not others or first.signal > op.end:
        return None
    is_answered = op.failure is Failure.STATUS
    if all(stop.signal > op.end for stop in others):
        return first if is_answered or first.container not in shutdown.servers else None
    # A server that has got SIGTERM itself has its own reason to answer 503.
    return first if is_answered and not op.reply.is_unavailable else None


def failed_hook(shutdown: Shutdown, stop: Stop) -> Diagnosis | None:
    hook = f"the preStop hook of {shutdown.name}"
    if stop.hook_timed_out:
        fix = "raise terminationGracePeriodSeconds above the hook's time plus the longest request"
        return Diagnosis(
            ServiceCause.GRACE_PERIOD,
            f"{hook} used up its grace period",
            fixes.more_grace(shutdown.workload, fix),
        )
    if stop.hook_error and stop.hook_code != KILLED:  # a hook dies with a server that it stops
        action = f"preStop: {{sleep: {{seconds: {shutdown.sleep}}}}}"
        fix = f"repair the hook, or use {action}, which needs no program"
        changes = fixes.sleep_instead(shutdown.workload, stop.container, shutdown.sleep)
        return Diagnosis(
            ServiceCause.HOOK_FAILED, f"{hook} failed ({stop.hook_error})", Fix.of(fix, changes)
        )
    return None


def _killed(shutdown: Shutdown, stop: Stop, later: Sequence[Op]) -> Diagnosis:
    """Explain a request that SIGKILL has cut off. `later` were sent to the pod after SIGTERM."""
    also_sleep = Fix() if stop.has_hook else "; also " + _more_sleep(shutdown, stop)
    if fault := shutdown.launcher_fault(stop):
        return attrs.evolve(fault, fix=fault.remedy + also_sleep)
    killed = f"until it was killed at the end of its grace period (exit code {KILLED})"
    is_wrapped = shutdown.may_be_behind_shell(stop)
    late = [op for op in later if stop.signal + REACTION_SECONDS < op.sent < stop.deadline]
    if sum(op.outcome == "ok" for op in late) > LAST_ANSWERS or (is_wrapped and late):
        fix = USE_EXEC if is_wrapped else FINISH + untraced_hint(stop.server)
        text = f"{shutdown.name} ignored SIGTERM {killed}"
        return Diagnosis(ServiceCause.IGNORED_SIGTERM, text, fix + also_sleep)
    fix = "raise terminationGracePeriodSeconds above the preStop sleep plus the longest request"
    text = f"{shutdown.name} had open requests {killed}"
    return Diagnosis(
        ServiceCause.GRACE_PERIOD,
        text,
        fixes.more_grace(shutdown.workload, fix) + untraced_hint(stop.server),
    )


def _stopped_early(shutdown: Shutdown, stop: Stop, op: Op, requests: Sequence[Op]) -> Diagnosis:
    """Tell a pod that proxies still chose after SIGTERM from one that failed open connections."""
    later = [other for other in requests if stop.signal < other.sent < shutdown.until]
    # Closing a port also resets the newest connections, which are still in its backlog.
    was_chosen = any(other.outcome != "ok" and not other.reused for other in later)
    was_queued = was_chosen and op.sent > stop.signal - REACTION_SECONDS
    was_open = op.failure is Failure.LOST or (op.pod is not None and op.sent < stop.signal)
    # The userspace proxy hides the pod, and passes its refusal on as a reset.
    was_refused = op.pod is None and bool(stop.container) and op.sent > stop.signal
    if op.reused or (was_open and not was_queued and not was_refused):
        return shutdown.launcher_fault(stop) or _on_open_connection(shutdown, stop, op, requests)
    text = f"requests reached {shutdown.name} while it was terminating"
    if stop.has_hook and stop.container:
        text += f", after a preStop hook of {seconds(stop.hook_seconds)}"
    # A server may also wait for the proxies by itself, in its handler of SIGTERM.
    accepted = [other.sent for other in later if other.outcome == "ok" and not other.reused]
    waited = stop.hook_seconds + max(accepted, default=stop.signal) - stop.signal
    is_slow = waited > shutdown.delay if stop.container else stop.has_hook
    return Diagnosis(ServiceCause.TERMINATING_POD, text, _more_sleep(shutdown, stop), is_slow)


def _on_open_connection(
    shutdown: Shutdown, stop: Stop, op: Op, requests: Sequence[Op]
) -> Diagnosis:
    """Tell a server that refused new requests after SIGTERM from one that dropped open ones."""
    if _is_refusal(stop, op, requests):
        how = op.error if op.failure is Failure.STATUS else "it closed them without a response"
        text = f"{shutdown.name} refused new requests on open connections after SIGTERM ({how})"
        program = stop.server_name if op.reply.status == 503 else ""
        return Diagnosis(ServiceCause.REFUSED_REQUESTS, text, serve_open_connections(program))
    text = f"{shutdown.name} dropped open requests while it was terminating"
    fix = finish_requests(shutdown.workload.settings, stop.container, stop.server_name)
    return Diagnosis(ServiceCause.DROPPED_REQUESTS, text, fix + untraced_hint(stop.server))


def _is_refusal(stop: Stop, op: Op, requests: Sequence[Op]) -> bool:
    """Whether the server turned a request away because it came after SIGTERM."""
    if not (op.reused and stop.container):  # an estimate of the signal's time is too rough
        return False
    first_new = stop.signal - CROSSING_SECONDS
    older = [other for other in requests if other.sent <= first_new and other.end >= stop.signal]
    # A server that exits, or that closes all connections, cuts old and new requests alike.
    has_cut = any(other.outcome != "ok" for other in older)
    if op.failure is Failure.STATUS:
        has_drained = any(other.outcome == "ok" and other.end > op.end for other in older)
        is_recent = op.sent > stop.signal - SKEW_SECONDS
        return (has_drained and is_recent) or (op.sent > first_new and not has_cut)
    went_on = op.end < stop.exit - SKEW_SECONDS
    return op.failure is Failure.LOST and op.sent > stop.signal and went_on and not has_cut


def _more_sleep(shutdown: Shutdown, stop: Stop) -> Fix:
    sleep = max(shutdown.sleep, round(2 * stop.hook_seconds))
    changes = list(fixes.sleep_instead(shutdown.workload, stop.container, sleep))
    if not stop.has_hook:
        advice = f"add a preStop sleep of {sleep}s"
    elif stop.only_sleeps or fixes.only_sleeps(shutdown.workload, stop.container):
        advice = f"lengthen the preStop sleep to {sleep}s"
    else:
        advice = f"begin the preStop hook with a sleep of {sleep}s"
        changes = []  # a patch would have to repeat the hook's command
    grace = stop.hook_seconds + stop.deadline - stop.signal
    if stop.container and grace < sleep + MARGIN_SECONDS:
        advice += ", and raise terminationGracePeriodSeconds well above that"
    return Fix.of(advice, changes)
