"""Runs a load's clients next to the application's pods, and records their calls."""

from __future__ import annotations

import contextlib
import itertools
import math
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import attrs
import trio

from k8slite.lab.journal import Call, ClientStarted, HistoryDoubted, JournalWriter, Note
from k8slite.lab.journal.application_records import DirectClient, EndpointClient, ServedBy
from k8slite.lab.journal.records import STDERR_HEADING
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.application.program import Misbehaviour, Program, Silence, Stray, Surplus
from k8slite.lab.workloads.application.protocol import Answer, Operation, is_name_of, server
from k8slite.lab.workloads.workload import NotReady, NotSent
from k8slite.lab.world import Launcher, PodNetwork
from raftkv.base.starvation import stretched

RESTART_SECONDS: Final = 0.5
"""The least time between the starts of a client's programs, so that crashes spare the CPU."""
START_SECONDS_MAX: Final = 30.0
NOTES_MAX: Final = 3
OF_LOCKS: Final = ("acquire", "release")
ENVIRONMENT: Final = {
    "PYTHONUNBUFFERED": "1",
    **dict.fromkeys(("no_proxy", "NO_PROXY"), "*"),  # this machine's proxy knows no pods
}
NO_POD: Final = "no pod of the application has a network"


class Route(NamedTuple):
    """A way to a database: an endpoint, and the variables with which a client uses it."""

    endpoint: str
    env: tuple[tuple[str, str], ...]
    anew: bool = False
    """Whether each write opens a new connection."""


@attrs.define(eq=False)
class Client:
    """One client. Its programs follow each other, and each begins a process of the history."""

    pod: str = ""
    """The pod beside which its next program starts, as NAMESPACE/NAME."""
    turn: trio.Lock = attrs.Factory(trio.Lock)
    """Held while an operation is in flight."""
    program: Program | None = None
    network: PodNetwork | None = None
    """The network of the pod in which the program runs."""
    process: str = ""
    started: float = -math.inf
    early_among: Sequence[PodNetwork] = attrs.field(default=(), kw_only=True)
    """If its program started before the application was ready: the pods that it was told of."""
    works: bool = False
    """Whether the application served its latest operation."""
    holds: bool = False
    """Whether its process holds a lock. It must then release it, even if its pod is gone."""
    trouble: Misbehaviour | None = None
    """Why its latest operation got no answer."""
    errors: Sequence[str] = ()
    """The standard error of its last program that has ended."""
    told_of: Sequence[PodNetwork] = attrs.field(default=(), kw_only=True)
    """The pods whose addresses its program has in its environment."""
    is_direct: bool = attrs.field(default=False, kw_only=True)
    """Whether it stays beside its pod, and uses only the database member there."""
    route: Route | None = attrs.field(default=None, kw_only=True)
    """Its way to the database, if it stays beside its pod and is not direct."""
    served_by: str = attrs.field(default="", kw_only=True)
    """The member that acknowledged its process's latest write, if that is known."""

    def complaint(self, load: str, what: object, hint: str) -> str:
        """The error message for a client that misbehaved, followed by its standard error."""
        errors = self.program.errors if self.program else self.errors
        first = f"the client of {load} beside {self.pod.partition('/')[2]} {what} (hint: {hint})"
        return "\n".join([first + STDERR_HEADING, *errors]) if errors else first


class Reply(NamedTuple):
    """An answer that is not in the history, with the time of its operation."""

    client: Client
    operation: Operation
    answer: Answer
    t: float
    end: float
    process: str


def assign(present: Sequence[str], pods: Sequence[str]) -> list[str]:
    """Spread the clients evenly over the pods, moving as few clients as possible."""
    if not pods:
        return list(present)
    assigned = list(present)
    counts = Counter({pod: present.count(pod) for pod in pods})
    for is_homeless in (True, False):
        for index, pod in enumerate(assigned):
            emptiest = min(pods, key=counts.__getitem__)
            if pod not in pods if is_homeless else counts[pod] > counts[emptiest] + 1:
                counts.update({pod: -1, emptiest: 1})
                assigned[index] = emptiest
    return assigned


@attrs.define(kw_only=True)
class Pool:
    """Starts and replaces the programs of the clients, and records their calls."""

    load: str
    journal: JournalWriter
    launcher: Launcher
    nursery: trio.Nursery
    environment: Mapping[str, str]
    timeout: float
    is_write: Callable[[Operation], bool] | None = None
    reconnects: bool = False
    """Whether a program that answers `info` drops its connection."""
    clients: list[Client] = attrs.Factory(list)
    answered_at: float = -math.inf
    """When an operation last succeeded, on trio's clock."""
    last_error: str = ""
    is_strict: bool = True
    """Whether a malformed answer ends the run, as it does before the first fault."""
    start_seconds: float = 0.0
    """The extra time that the first operation of a program gets."""
    empty_reads: Mapping[str, Any] = attrs.Factory(dict)
    """By operation, the value that a read of vanished data counts as, once losses are counted."""
    gone: dict[str, str] = attrs.Factory(dict)
    """For each pod that has served or answered `gone`, its error, or "" if it served last."""
    _pods: Sequence[PodInfo] = ()
    _networks: dict[str, PodNetwork] = attrs.Factory(dict)
    _lines: itertools.count[int] = attrs.Factory(lambda: itertools.count(1))
    _processes: itertools.count[int] = attrs.Factory(itertools.count)
    _notes: int = 0
    _direct: dict[str, Client] = attrs.field(factory=dict, init=False)
    _routed: dict[tuple[str, Route], Client] = attrs.field(factory=dict, init=False)

    @property
    def listed(self) -> Sequence[PodInfo]:
        """The application's pods when they were last seen, with or without a network."""
        return self._pods

    def direct(self, pod: str) -> Client:
        """Return the client that uses only this pod. It is not one of `clients`."""
        return self._direct.setdefault(pod, Client(pod, is_direct=True))

    def through(self, pod: str, route: Route) -> Client:
        """Return the client beside this pod that takes this route. It is not one of `clients`."""
        return self._routed.setdefault((pod, route), Client(pod, route=route))

    @property
    def pods(self) -> list[str]:
        """The pods beside which a client can run."""
        return list(self._networks)

    def place(self, pods: Sequence[PodInfo] | None = None) -> None:
        """Assign each client to one of `pods`, which defaults to the pods last seen.

        The networks are not taken from the API, so that a fault of it does not affect the clients.
        """
        self._pods = self._pods if pods is None else pods
        found = filter(None, map(self.launcher.network_of, self._pods))
        self._networks = {network.pod: network for network in found}
        assigned = assign([client.pod for client in self.clients], self.pods)
        for client, pod in zip(self.clients, assigned, strict=True):
            client.pod = pod

    async def call(self, client: Client, operation: Operation) -> Answer:
        """Run and record an operation on a client. The caller must hold that client's turn.

        Raises NotSent and NotReady.
        """
        if not await self._start(client):
            return Answer("fail", error=NO_POD)
        t = self.journal.now()
        process = client.process
        line = next(self._lines)
        answer = Answer("info")
        try:
            answer = await self._ask(client, operation, self.timeout)
            if operation.f == "release" and answer.outcome == "fail":
                # It no longer relies on the lock, so it is no second holder if the lock expires.
                answer = answer._replace(outcome="info")
            if operation.returns is server and answer.outcome == "ok":
                self._note_server(client, answer.value, t)
                answer = answer._replace(value=operation.value)
        finally:  # without a record, the write of an interrupted run would look invented
            self._write(Reply(client, operation, answer, t, self.journal.now(), process), line)
        await self._replace_after(client, operation, answer)
        return answer

    def pods_named(self, name: str) -> list[str]:
        """The pods that have this address or host name."""
        return [pod for pod, network in self._networks.items() if is_name_of(name, pod, network.ip)]

    def _note_server(self, client: Client, name: str, t: float) -> None:
        """Record the pod behind the address or host name that a server gave, when it changes."""
        pods = self.pods_named(name)
        pod = pods[0] if len(pods) == 1 else ""
        if pod != client.served_by and not client.is_direct:
            client.served_by = pod
            self.journal.write(ServedBy(t, self.load, client.process, pod))

    async def peek(self, client: Client, operation: Operation, timeout: float = 0.0) -> Reply:
        """Like `call`, for a read that gets into the history only by `record`."""
        answer = Answer("fail", error=NO_POD)
        t = self.journal.now()
        if await self._start(client):
            t = self.journal.now()
            answer = await self._ask(client, operation, max(timeout, self.timeout))
        reply = Reply(client, operation, answer, t, self.journal.now(), client.process)
        await self._replace_after(client, operation, answer)
        return reply

    async def ask_only(self, client: Client, operation: Operation, timeout: float) -> Answer:
        """Start a program whose only input is this operation, and stop it. Raises NotSent."""
        try:
            if not (await self._start(client) and client.program):
                return Answer("fail", error=NO_POD)
            return await client.program.ask(operation, stretched(timeout), is_last=True)
        except Misbehaviour as trouble:
            client.trouble = trouble
            return Answer("info", error=_reason(trouble))
        finally:
            await self._stop(client)

    def record(self, reply: Reply, *others: Reply) -> None:
        """Add reads that overlap to the history. No call may have begun or ended meanwhile."""
        replies = sorted((reply, *others), key=lambda each: each.end)
        lines = [next(self._lines) for _ in replies]
        began = min(each.t for each in replies)
        for each, line in zip(replies, lines, strict=True):
            self._write(each._replace(t=began), line)

    def doubt(self, reason: str, *, voids: bool = False, cause: Cause | None = None) -> None:
        """Record that the history must not pass, and with `voids` that it must not fail either."""
        self.journal.write(
            HistoryDoubted(self.journal.now(), self.load, reason, voids, cause or "")
        )

    def bad_client(self, complaint: str) -> NotReady:
        """Record a mistake that a client would make on any machine. Returns the error to raise."""
        self.doubt(complaint.splitlines()[0], voids=True, cause=Cause.BAD_CLIENT)
        return NotReady(complaint, cause=Cause.BAD_CLIENT)

    def _write(self, reply: Reply, invoked: int) -> None:
        _, (f, value, key, _), (outcome, result, *_), t, end, process = reply
        lines = (invoked, next(self._lines))
        key_text = "" if key is None else str(key)
        writes = self.is_write(reply.operation) if self.is_write else None
        call = Call(t, end, self.load, process, f, outcome, *lines, key_text, value, result, writes)
        self.journal.write(call)

    async def start_early(self) -> None:
        """Start programs before the application is ready.

        The last one is left for later, since only the time until a first answer shows how long a
        start takes.
        """
        for client in self.clients[:-1]:
            with contextlib.suppress(NotSent), trio.CancelScope(shield=True):
                await self._start(client)
                client.early_among = list(self._networks.values())
            await trio.lowlevel.checkpoint()

    async def stop_outdated(self) -> None:
        """Stop the pre-started programs that have exited or have an outdated list of pods."""
        for client in self.clients:
            is_outdated = client.early_among != list(self._networks.values())
            if client.early_among and client.program and (is_outdated or client.program.has_ended):
                await self._stop(client)

    async def _start(self, client: Client) -> bool:
        """Make sure that a program runs beside the client's pod. Returns whether one does."""
        if client.program and (client.holds or client.network == self._networks.get(client.pod)):
            return True
        await self._stop(client)
        await trio.sleep_until(client.started + stretched(RESTART_SECONDS))
        self.place()
        if (network := self._networks.get(client.pod)) is None:
            return False
        process = str(next(self._processes))
        namespace, _, name = network.pod.partition("/")
        environment = {
            **self._environment_of(client),
            "K8SLITE_POD": name,
            "K8SLITE_POD_IP": network.ip,
            "K8SLITE_NAMESPACE": namespace,
            "K8SLITE_POD_IPS": ",".join(each.ip for each in self._networks.values()),
            "K8SLITE_PROCESS": process,
            **({"K8SLITE_DIRECT": "1"} if client.is_direct else {}),
        }
        client.started = trio.current_time()
        try:
            client.program = Program(await self.launcher.start(network, environment), self.nursery)
        except OSError as error:
            raise NotSent(f"no client can be started: {error.strerror}") from None
        client.told_of = list(self._networks.values())
        self._begin_process(client, network, process)
        return True

    def _environment_of(self, client: Client) -> dict[str, str]:
        return {**self.environment, **dict(client.route.env if client.route else ())}

    def _begin_process(self, client: Client, network: PodNetwork, process: str) -> None:
        client.network, client.process = network, process
        client.served_by = ""
        self.journal.write(ClientStarted(self.journal.now(), self.load, process, network.pod))
        if client.is_direct:
            self.journal.write(DirectClient(self.journal.now(), self.load, process))
        elif route := client.route:
            now = self.journal.now()
            self.journal.write(EndpointClient(now, self.load, process, route.endpoint, route.anew))

    async def _ask(self, client: Client, operation: Operation, timeout: float) -> Answer:
        program, client.trouble = client.program, None
        assert program is not None
        if client.early_among:
            return await self._ask_early(client, program, operation, timeout)
        is_new = program.is_new
        try:
            limit = timeout + self.start_seconds if is_new else timeout
            answer = await program.ask(operation, stretched(limit))
        except Misbehaviour as trouble:
            await self._diagnose(client, program, trouble)
            return Answer("info", error=_reason(trouble))
        if is_new and self.is_strict:
            self.allow_for_start(2 * (trio.current_time() - client.started))
        if answer.outcome == "ok" or answer.is_gone:
            self.answered_at = trio.current_time()
            if not client.is_direct:
                self.gone[client.pod] = answer.error
        self.last_error = answer.error or self.last_error
        if answer.is_gone and operation.f in self.empty_reads:
            return Answer("ok", self.empty_reads[operation.f], is_gone=True)
        return answer

    async def _ask_early(
        self, client: Client, program: Program, operation: Operation, timeout: float
    ) -> Answer:
        """Ask a program that started early. If it fails, stop it, so that a new one can try."""
        client.early_among, answer = (), Answer("info", error="the client started too early")
        with contextlib.suppress(Misbehaviour):
            answer = await program.ask(operation, stretched(timeout))
        if answer.outcome != "ok":
            await self._stop(client)
        return answer

    def allow_for_start(self, seconds: float) -> None:
        self.start_seconds = min(max(self.start_seconds, seconds), START_SECONDS_MAX)

    async def _diagnose(self, client: Client, program: Program, trouble: Misbehaviour) -> None:
        client.trouble = trouble
        if isinstance(trouble, Silence):
            if self.is_strict and program.is_new:
                self.allow_for_start(self.start_seconds + self.timeout)  # it may be slow to start
                if await program.answers_at_end():
                    trouble.hint = BUFFERS
            return
        complaint = client.complaint(self.load, trouble, trouble.hint)
        if isinstance(trouble, Stray) and self.is_strict:
            raise self.bad_client(complaint)
        if isinstance(trouble, Surplus):
            text = f"{complaint.splitlines()[0]}, so its answers cannot be trusted"
            self.doubt(text, voids=True, cause=Cause.BAD_CLIENT)
        if not self.is_strict and self._notes < NOTES_MAX:
            self._notes += 1
            text = f"a client of {self.load} is replaced, as it {trouble}"
            self.journal.write(Note(self.journal.now(), text))

    async def _replace_after(self, client: Client, operation: Operation, answer: Answer) -> None:
        """End the client's process of the history after an `info`.

        Its program is stopped too, since a late reply could answer the next request. One that
        reconnects goes on as the next process, unless it may own a lock or knows old addresses.
        It is also stopped after any other error if it searches the pods at old addresses.
        """
        if answer.outcome == "ok":
            return
        is_current = client.told_of == list(self._networks.values())
        if answer.outcome == "fail":
            searches = self.reconnects and not (
                client.is_direct or "CLIENT_HOST" in self._environment_of(client)
            )
            if searches and answer.error and not (is_current or client.holds):
                await self._stop(client)
            return
        is_clean = self.reconnects and not client.trouble and operation.f not in OF_LOCKS
        if client.program and client.network and is_clean and is_current:
            self._begin_process(client, client.network, str(next(self._processes)))
        else:
            await self._stop(client)

    async def _stop(self, client: Client) -> None:
        if (program := client.program) is not None:
            client.program, client.holds, client.errors = None, False, program.errors
            client.early_among = ()
            await program.stop()

    async def check_quiet(self) -> None:
        """Check that no client program sent an extra answer after its last operation."""
        for client in self.clients:
            if client.program is not None:
                try:
                    client.program.check_quiet()
                except Misbehaviour as trouble:
                    await self._diagnose(client, client.program, trouble)

    async def aclose(self) -> None:
        with trio.CancelScope(shield=True):
            async with trio.open_nursery() as nursery:
                for client in (*self.clients, *self._direct.values(), *self._routed.values()):
                    nursery.start_soon(self._stop, client)


BUFFERS: Final = "it answered only when its input was closed: flush the output after each answer"


def unrecorded_pool(
    launcher: Launcher, nursery: trio.Nursery, environment: Mapping[str, str], timeout: float
) -> Pool:
    """A pool for operations that are no part of any history."""
    return Pool(
        load="probe",
        journal=JournalWriter(None, trio.current_time),
        launcher=launcher,
        nursery=nursery,
        environment=environment,
        timeout=timeout,
        reconnects=True,
        is_strict=False,
        start_seconds=timeout,
    )


def _reason(trouble: Misbehaviour) -> str:
    """The error text for a misbehaving client. It has no details, as errors are counted by text."""
    if isinstance(trouble, Silence):
        return "no answer in time"
    return (
        "the client printed an invalid answer"
        if isinstance(trouble, Stray)
        else "the client crashed"
    )
