"""The options and client-driving logic shared by all application workloads."""

from __future__ import annotations

import contextlib
import math
import re
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any, ClassVar, Final, Literal, TypeVar

import attrs
import trio

from k8slite.client.client import Client as ApiClient
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.fields import NAME, Invalid, integer, option, unknown
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.histories.history import HistoryChecker
from k8slite.lab.engines.broker import Broker
from k8slite.lab.journal import AppState, FaultStarted, LoadStarted, Note, Op, Record
from k8slite.lab.journal.application_records import DataGone, LastError
from k8slite.lab.journal.fault_records import FaultArmed
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.objects.apps import are_all_made, pods_of
from k8slite.lab.targets.apps import App
from k8slite.lab.workloads import workload as w
from k8slite.lab.workloads.application.options import CLIENT, ClientProgram
from k8slite.lab.workloads.application.pool import (
    BUFFERS,
    ENVIRONMENT,
    Client,
    Pool,
    unrecorded_pool,
)
from k8slite.lab.workloads.application.protocol import SETUP, Answer, Operation
from k8slite.lab.workloads.application.setup import Setup
from k8slite.lab.workloads.application.status import Probe
from k8slite.lab.world import RunsClients, WorldError
from raftkv.base.nursery import open_background
from raftkv.base.starvation import stretched

T = TypeVar("T")

CLIENTS_PER_POD: Final = 2
CLIENTS_MAX: Final = 12
"""The cap on the default number of clients. Each pod gets at least one client all the same."""
DECLARED: Final = ("operations", "writes", "checker")
VALUE_MAX: Final = 2**30
PODS_SECONDS: Final = 0.5
LIST_SECONDS: Final = 5.0
RETRY_SECONDS: Final = 0.25
READY_SECONDS: Final = 30.0
"""How long an application may refuse all clients, as it may still be electing its leader."""
SILENT_SECONDS: Final = 10.0
"""How long a client may crash or be silent at the start."""
FOLLOWER_SECONDS: Final = 2.0
"""A client that is refused this long while others are served is taken to be beside a follower."""
FINAL_SECONDS: Final = 60.0
"""How long the final state is read again, if that fails or writes are missing."""
SURPLUS_SECONDS: Final = 0.05
"""How long to wait for a second answer to a client's last operation, which would be a mistake."""
NOT_SIMULATED: Final = "its clients are real programs, so it cannot be part of a simulation"
NO_PODS: Final = "its clients need pods that really run, and this cluster has none"
NO_CONTAINER: Final = (
    "its pod is not a container, so the application may lack its files, its volumes or its port"
)
UNREACHABLE: Final = (
    "it runs in the network of its pod, so check the address ($K8SLITE_POD_IP or a Service), the "
    'port and the password; an "error" in its answers would be shown here'
)


def option_of(checker: type[HistoryChecker], name: str) -> Any:
    """Declare an option of a load as its checker has declared it."""
    field = attrs.fields_dict(checker)[name]
    return attrs.field(default=field.default, metadata=field.metadata)


@attrs.frozen(kw_only=True)
class ApplicationLoad(w.Workload):
    """Declares a workload of an application, whose clients are programs beside its pods.

    A subclass sets `kind`, `operations`, `writes` and `checker`, and implements `driver`.
    """

    operations: ClassVar[Sequence[str]]
    """The names of its operations, which are the values of `f` in its histories."""
    writes: ClassVar[Sequence[str]]
    """The operations that change the data. Only they show that a failover has ended."""
    conditional: ClassVar[Sequence[str]] = ()
    """The operations that a healthy application may refuse, such as a compare-and-set."""
    client_workload: ClassVar[str] = ""
    """The workload whose operations its clients perform, if that is not its own `kind`."""
    checker: ClassVar[type[HistoryChecker]]
    """The checker of its calls. Each option of the checker is set by the load's of that name."""

    takes_brokers: ClassVar[bool] = False
    """Whether it can judge the built-in client of a broker, which may deliver a message twice."""
    opens_early: ClassVar = True
    yields: ClassVar = True
    """A user's workload with the same `kind` replaces this one, which was built in later."""

    app: str = option(NAME, "its application in `apps` (default: the only one)", "")
    client: ClientProgram = option(CLIENT, "{run: COMMAND}, {image: IMAGE} or a ready-made one")
    concurrency: int = option(integer(1, 256), "the number of clients (default: 2 per pod)", 0)

    def __init_subclass__(cls) -> None:
        """Refuse an incomplete declaration where it is written, instead of in a run."""
        lacks = [name for name in DECLARED if not hasattr(cls, name)]
        if "kind" not in vars(cls) or len(lacks) == len(DECLARED):
            return  # it is only the base of others, or was written before these could be declared
        if lacks:
            raise TypeError(f"the workload {cls.__name__} must set {' and '.join(lacks)}")
        if any(isinstance(each, str) for each in (cls.operations, cls.writes, cls.conditional)):
            raise TypeError(f'{cls.__name__} must list its operations in tuples, such as ("add",)')
        if strangers := [f for f in (*cls.writes, *cls.conditional) if f not in cls.operations]:
            raise TypeError(f"the operations of {cls.__name__} lack {strangers[0]!r}")
        if not (isinstance(cls.checker, type) and issubclass(cls.checker, HistoryChecker)):
            raise TypeError(f"the checker of {cls.__name__} must be a subclass of HistoryChecker")

    def is_write(self, operation: Operation) -> bool:
        """Whether an operation changes the data. Override it if that depends on the value."""
        return operation.f in self.writes if hasattr(self, "writes") else operation.f != "read"

    def environment(self) -> Mapping[str, str]:
        """Extra environment variables for the client programs. Those that the user sets win."""
        return {}

    @property
    def needs_setup(self) -> bool:
        """Whether the operation `setup` must succeed. Otherwise, the client need not know it."""
        return self.client.engine.creates_data

    def history_checker(self) -> HistoryChecker:
        """Make the load's checker, with the load's values for the options that both have."""
        names = [each.name for each in self.checker.options() if hasattr(self, each.name)]
        return self.checker(**{name: getattr(self, name) for name in names})

    def checkers(self) -> Sequence[Checker]:
        return (self.history_checker(),) if hasattr(self, "checker") else ()

    def started(self, record: LoadStarted) -> LoadStarted:
        return self.history_checker().named_in(record) if hasattr(self, "checker") else record

    def why_not(self, cluster: w.Abilities) -> str:
        if cluster.simulated or not cluster.pods:
            return NOT_SIMULATED if cluster.simulated else NO_PODS
        if isinstance(self.client.engine, Broker) and not self.takes_brokers:
            return f"the client {self.client.use} works only in a `database` load"
        try:
            _ = self.client.arguments
        except Invalid as error:
            return error.message
        return ""

    def app_among(self, apps: Sequence[App]) -> App:
        """The application that this load names, or else the only one. Raises Invalid."""
        named = [app for app in apps if self.app in ("", app.name)]
        if len(named) == 1:
            return named[0]
        if not apps:
            example = f"apps: [{{name: {self.app or 'db'}, pods: default/app={self.app or 'db'}}}]"
            raise Invalid(f"this load needs an application: add {example}")
        names = [app.name for app in apps]
        if self.app:
            raise Invalid(unknown("application", self.app, names), "app")
        raise Invalid(f"'app' is missing: one of {', '.join(names)}")

    @abstractmethod
    def driver(self) -> type[Driver]:
        """The subclass of `Driver` that chooses this load's operations."""

    async def open(self, context: w.LoadContext) -> w.LoadClient:
        world, stack, client = context.world, context.stack, self.client
        if not isinstance(world, RunsClients):
            raise WorldError(NO_PODS)
        app = self.app_among(list(context.apps.values()))
        launcher = await world.launcher(client.arguments, client.image, context.directory)
        api = await stack.enter_async_context(context.world.open_api(2))
        environment = {
            **ENVIRONMENT,
            **self.environment(),
            **dict(client.env),
            "K8SLITE_WORKLOAD": self.client_workload or self.kind,
            "K8SLITE_LOAD": context.unique_name(),
        }
        pool = Pool(
            load=self.name,
            journal=context.journal,
            launcher=launcher,
            nursery=await stack.enter_async_context(open_background()),
            environment=environment,
            timeout=self.timeout,
            is_write=self.is_write,
            reconnects=client.reconnects or bool(client.use),
        )
        stack.push_async_callback(pool.aclose)
        driver = self.driver()(self, app, pool, context, api)
        context.journal.listeners.append(driver.saw_record)
        stack.callback(context.journal.listeners.remove, driver.saw_record)
        stack.push_async_callback(driver.clean_up)
        return driver


async def for_each(clients: Iterable[Client], act: Callable[[Client], Awaitable[T]]) -> list[T]:
    """Run a function for several clients at once. The results are in the order of their ends."""
    results: list[T] = []

    async def run(client: Client) -> None:
        results.append(await act(client))

    async with trio.open_nursery() as nursery:
        for client in clients:
            nursery.start_soon(run, client)
    return results


class Driver(w.LoadClient):
    """Gives operations to the clients of one load. Each workload has a subclass."""

    keeps_time = True

    def __init__(
        self, load: ApplicationLoad, app: App, pool: Pool, context: w.LoadContext, api: ApiClient
    ) -> None:
        self.app, self.pool, self.rng = app.name, pool, context.rng
        self.leaders: Sequence[str] = ()
        """The pods that lead now, if the scenario says how to tell."""
        self.load, self._app, self._api = load, app, api
        self._world = context.world
        self._has_followers = False
        self._failures = 0
        """The number of calls that have failed since the last success."""
        self._last_errors: dict[tuple[str, bool], LastError] = {}
        """The errors that no success has followed, by pod and by whether they are of a write."""
        self._routine_errors: set[str] = set()
        self.last_value = 0
        self._setup = Setup(pool, self._new_setup_pool, is_required=load.needs_setup)
        is_known = load.needs_setup or not load.client.use
        self._setup.is_done = not is_known or SETUP in getattr(load, "operations", ())

    # What a workload defines

    async def survey(self, client: Client) -> tuple[Operation, Answer] | None:
        """Look for data left by an earlier run. Called before the first write."""
        return None

    async def try_out(self, client: Client) -> tuple[Operation, Answer]:
        """Try one operation before the load, to check that the application serves this client."""
        return await self.call(client, self.choose(client))

    @abstractmethod
    def choose(self, client: Client) -> Operation:
        """The next operation of a client."""

    def stand_in(self, client: Client) -> Client:
        """The client that takes this one's turn, such as while it must keep a lock."""
        return client

    def saw(self, client: Client, operation: Operation, answer: Answer) -> None:
        """Observe a completed call. Subclasses may override this hook."""

    async def read_final_state(self) -> None:
        """Read the data that has survived, once the system has recovered. Raises Failed."""

    async def clean_up(self) -> None:
        """Delete the load's data, if it should. This is also called after an interruption."""

    # What a workload uses

    def new_value(self) -> int:
        """A number that was not used before."""
        self.last_value += 1
        return self.last_value

    def avoid(self, values: Iterable[object]) -> None:
        """Use only greater numbers than these, unless they are beyond the reach of any run."""
        numbers = (each for each in values if isinstance(each, int) and each < VALUE_MAX)
        self.last_value = max([self.last_value, *numbers])

    async def call(self, client: Client, operation: Operation) -> tuple[Operation, Answer]:
        """Run and record an operation. The client must have no other operation in flight."""
        answer = await self.pool.call(client, operation)
        self._failures = 0 if answer.outcome == "ok" else self._failures + 1
        if not self._is_rejection(client, operation, answer):
            client.works = answer.outcome == "ok"
            self._note_outcome(client, operation, answer)
        self.saw(client, operation, answer)
        return operation, answer

    async def call_until_ok(self, operation: Operation) -> Answer:
        """Retry an operation on each client in turn until it succeeds.

        This is used after the load has ended. Raises Failed at the deadline.
        """
        deadline = trio.current_time() + stretched(FINAL_SECONDS)
        while True:
            for client in sorted(self.one_for_each_pod(), key=lambda each: not each.works):
                _, answer = await self.call(client, operation)
                if answer.outcome == "ok":
                    return answer
                if trio.current_time() > deadline:
                    raise w.Failed(answer.reason)
            await trio.sleep(2 * RETRY_SECONDS)

    def one_for_each_pod(self) -> list[Client]:
        """Pick one client per pod, preferring clients whose last operation was served."""
        by_pod = {each.pod: each for each in sorted(self.pool.clients, key=lambda c: c.works)}
        return [by_pod[pod] for pod in sorted(by_pod)]

    def note(self, text: str) -> None:
        """Write a sentence for the reader into the journal."""
        self.pool.journal.write(Note(self.pool.journal.now(), text))

    # The load

    @property
    def answered_at(self) -> float:
        return self.pool.answered_at

    @property
    def last_error(self) -> str:
        return self.pool.last_error

    def new_probe(self, nursery: trio.Nursery) -> Probe:
        """Make a further client, which asks one pod about the load's data."""
        return Probe(self.pool.launcher, self.pool.environment, nursery)

    def _new_setup_pool(self) -> Pool:
        pool = self.pool
        return unrecorded_pool(pool.launcher, pool.nursery, pool.environment, pool.timeout)

    def saw_record(self, record: Record) -> None:
        """Observe a journal record. Subclasses that override this must call `super()`."""
        if type(record) in (FaultStarted, FaultArmed):
            self.pool.is_strict = False
        elif type(record) is AppState and record.app == self.app:
            self.leaders = record.leaders

    async def before_fault(self) -> None:
        """Expect errors from now on. Subclasses that override this must call `super()` last."""
        self.pool.is_strict = False  # a fault takes effect before its record is written

    def _note_outcome(self, client: Client, operation: Operation, answer: Answer) -> None:
        pool = self.pool
        key = (client.pod, self.load.is_write(operation))
        if answer.outcome == "ok":
            self._last_errors.pop(key, None)
            return
        # A follower's refusal often has the name or the address of the present leader.
        pattern = re.sub(r"\S*\d\S*", "", answer.reason)
        if pool.is_strict and answer.outcome == "fail":
            self._routine_errors.add(pattern)
        is_routine = pattern in self._routine_errors
        now = pool.journal.now()
        self._last_errors[key] = LastError(now, pool.load, client.pod, answer.reason, is_routine)

    async def _look_for_pods(self) -> None:
        pods = None
        with trio.move_on_after(stretched(LIST_SECONDS)), contextlib.suppress(*REQUEST_ERRORS):
            pods = await pods_of(self._app, self._api)
        self.pool.place(pods)

    async def _follow_pods(self) -> None:
        while True:
            await trio.sleep(PODS_SECONDS)
            await self._look_for_pods()

    def _add_clients(self) -> None:
        pool = self.pool
        usual = max(len(pool.pods), min(CLIENTS_PER_POD * len(pool.pods), CLIENTS_MAX))
        self.processes = self.load.concurrency or usual
        pool.clients += [Client() for _ in range(self.processes - len(pool.clients))]
        self.processes = len(pool.clients)
        pool.place()

    async def warm_up(self) -> None:
        """Start the client programs once every pod has an address to pass to them."""
        while not self.pool.clients:
            await trio.sleep(PODS_SECONDS / 2)
            with contextlib.suppress(*REQUEST_ERRORS):
                self.pool.place(pods := await pods_of(self._app, self._api))
                if len(self.pool.pods) == len(pods) and await are_all_made(pods, self._api):
                    self._add_clients()
        await self.pool.start_early()

    async def set_up(self, seconds: float) -> None:
        if self._setup.is_done:
            return
        await self._look_for_pods()
        if self.load.needs_setup:
            await self._wait_for_pods()
            await self._setup.require(seconds)
        else:
            await self._setup.attempt(2 * self.load.timeout)

    async def retry_set_up(self) -> None:
        await self._setup.repeat()

    async def _wait_for_pods(self) -> None:
        deadline = trio.current_time() + stretched(SILENT_SECONDS)
        await self._look_for_pods()
        while not self.pool.pods:
            if trio.current_time() > deadline:
                hint = f"do its pods have the namespace and labels of `{self._app.pods}`?"
                raise w.NotReady(f"no pod of {self.app} is running: {hint}")
            await trio.sleep(PODS_SECONDS)
            await self._look_for_pods()

    async def prepare(self) -> None:
        pool = self.pool
        await self._wait_for_pods()
        if not self._setup.was_tried:
            await self.set_up(READY_SECONDS)
        self._add_clients()
        await pool.stop_outdated()
        pool.nursery.start_soon(self._follow_pods)
        await self._until_served(self.survey)
        if refused := await self._until_served(self._try_out_twice):
            self._has_followers = True
            pods = ", ".join(sorted({client.pod.partition("/")[2] for client in refused}))
            text = "so a request that one client cannot make is passed on to another"
            self.note(f"{self.app} refuses the clients of {pool.load} beside {pods}, {text}")

    async def _try_out_twice(self, client: Client) -> tuple[Operation, Answer]:
        """Try a client out twice, to expose a program that answers only once, or twice."""
        operation, answer = await self.try_out(client)
        return await self.try_out(client) if answer.outcome == "ok" else (operation, answer)

    async def _until_served(
        self, attempt: Callable[[Client], Awaitable[tuple[Operation, Answer] | None]]
    ) -> list[Client]:
        """Retry `attempt` on every client; return any that are refused while others succeed.

        Raises NotReady if all are refused, or one does not answer.
        """
        began = trio.current_time()
        served = math.inf

        async def repeat(client: Client) -> Client | None:
            nonlocal served
            unanswered, buffered = 0, 0
            while (result := await attempt(client)) and result[1].outcome != "ok":
                operation, answer = result
                now = trio.current_time()
                if (trouble := client.trouble) is not None:
                    unanswered, buffered = unanswered + 1, buffered + (trouble.hint == BUFFERS)
                    if buffered > 1 or (unanswered > 1 and now > began + stretched(SILENT_SECONDS)):
                        text = client.complaint(self.pool.load, trouble, trouble.hint)
                        raise self.pool.bad_client(text) if buffered > 1 else w.NotReady(text)
                elif now > served + FOLLOWER_SECONDS:
                    return client
                elif math.isinf(served) and now > began + stretched(READY_SECONDS):
                    said = f"{answer.outcome}: {answer.error}".removesuffix(": ")
                    what = f"cannot use {self.app}: it answers {operation.line} with {said}"
                    if self._setup.error not in ("", answer.error):
                        what += f", and its setup with {self._setup.error}"
                    hint = UNREACHABLE.partition(";")[0] if answer.error else UNREACHABLE
                    if client.network and not client.network.holder:
                        hint = NO_CONTAINER
                    raise w.NotReady(client.complaint(self.pool.load, what, hint))
                elif math.isinf(served):
                    await self._setup.retry()
                await trio.sleep(RETRY_SECONDS)
            served = min(served, trio.current_time())
            return None

        return [client for client in await for_each(self.pool.clients, repeat) if client]

    async def invoke(self, op: Op) -> Op:
        client = self.pool.clients[op.process]
        result = await self._request(client, op)
        if result.outcome != "ok" and self._has_followers:
            # The refusal of a follower is no outage, as real clients would go to the leader.
            others = [each for each in self.pool.clients if each.works and each.pod != client.pod]
            if free := [each for each in others if not each.turn.locked()] or others:
                return await self._request(self.rng.choice(free), op)
        return result

    async def _request(self, client: Client, op: Op) -> Op:
        async with client.turn:
            if (other := self.stand_in(client)) is client:
                operation, answer = await self.call(client, self.choose(client))
        if other is not client:
            return await self._request(other, op)
        if self._is_rejection(client, operation, answer):
            return op._replace(kind="cas", rejected=True)
        op = op if self.load.is_write(operation) else op._replace(kind="get")
        if answer.outcome == "ok":
            return op
        outcome: Literal["fail", "unknown"] = "fail" if answer.outcome == "fail" else "unknown"
        return op._replace(outcome=outcome, error=answer.reason)

    def _is_rejection(self, client: Client, operation: Operation, answer: Answer) -> bool:
        """Whether a failure means that the value differed or the lock was taken, and no outage.

        Clients need not say which it is, so other operations must have succeeded lately.
        """
        is_conditional = operation.f in self.load.conditional and answer.outcome == "fail"
        is_working = self._failures <= 3 * self.processes and (client.works or not answer.error)
        return is_conditional and is_working

    async def finish(self) -> None:
        self.pool.is_strict = False
        for error in self._last_errors.values():
            self.pool.journal.write(error)
        self.pool.gone.clear()
        try:
            await self.read_final_state()
        except w.Failed as failure:
            text = f"the final state of {self.app} cannot be read: {failure}"
            self.pool.doubt(text, cause=Cause.UNREAD)
        if (errors := list(self.pool.gone.values())) and all(errors):
            self.pool.journal.write(DataGone(self.pool.journal.now(), self.pool.load, errors[0]))
        await trio.sleep(SURPLUS_SECONDS)
        await self.pool.check_quiet()
