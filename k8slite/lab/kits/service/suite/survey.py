"""Reads what is behind and around a Service, and waits until it serves."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final, NoReturn

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import ENDPOINT_SLICES, NODES, POD_DISRUPTION_BUDGETS, PODS, SERVICES
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.api.status import ApiError
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.settings.timings import Timings
from k8slite.grammar.fields import Invalid, duration_text, unknown
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.replies import Failure
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.kits.service.suite.foreign_ports import foreign_text, raw_reply
from k8slite.lab.kits.service.suite.request import complete_request, read_load
from k8slite.lab.kits.service.suite.scenarios import Backends, Deployed, why_not_deleted
from k8slite.lab.objects.draining import is_drained
from k8slite.lab.objects.hooks import events_of
from k8slite.lab.objects.replacement import delete_pods, without_jobs
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.routes import GATEWAYS, ROUTE_KINDS, Route, routes_to
from k8slite.lab.objects.startup import WORKLOADS, list_all
from k8slite.lab.objects.templates import REPLICATED, Template, startup_seconds, templates_in
from k8slite.lab.runner.observers.availability import SERVICE_NAME, SLICES, ZONE
from k8slite.lab.suites.preflight.policies import blocking, opening
from k8slite.lab.suites.preflight.references import as_flag
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.rollback import Rollback
from k8slite.lab.suites.shared.waiting import Waiter
from k8slite.lab.targets.places import nodes_to_hit
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.workloads.http import GOOD_REQUESTS, NO_WEBSOCKETS, PROTOCOLS, HttpLoad
from k8slite.lab.workloads.loads import open_clients
from k8slite.lab.workloads.workload import Failed, NotReady, NotSent
from k8slite.lab.world import World, WorldError
from k8slite.lab.worlds.services import port_doubt, port_of

NO_JOBS: Final = "!batch.kubernetes.io/job-name"
"""The term of a label selector that leaves out the pods of Jobs."""
ROUNDS: Final = (2, 4, 14)
"""How many rounds of trial requests precede each reading of the pods' network counters."""
REQUEST_BYTES_MIN: Final = 50
"""Less than any forwarded request needs, even with the compressed headers of HTTP/2."""
TRIAL_SECONDS: Final = 10.0
RECOVERY_SECONDS: Final = 60.0
"""The usual wait between tests, when no image has to be pulled any more."""
ATTEMPTS: Final = 6
"""How often the Service may reject a request before the request is taken to be wrong."""
RELOAD_SECONDS: Final = 15.0
"""How long a proxy may need to learn a new route."""
UPGRADE_REQUIRED: Final = 426
HANGS_UP: Final = "does not speak HTTP, but hangs up without an answer"
OTHER_SUITE: Final = "test a database or a broker with `k8slite chaos database`"


def job_behind(service: Obj, templates: Sequence[Template]) -> str:
    """Describe a Job whose pods would take some of a Service's requests, or return ""."""
    behind = [t for t in templates if t.is_behind(service) and t.owner["kind"] != "Pod"]
    jobs = [template for template in behind if template.owner["kind"] in ("Job", "CronJob")]
    for job in jobs if jobs != behind else ():
        if _becomes_endpoint(job, service):
            return (
                f"the Service also selects the pods of the {job.owner['kind']} "
                f"{meta.name(job.owner)}, which take its requests whenever they run: "
                "give them other labels"
            )
    return ""


def _becomes_endpoint(job: Template, service: Obj) -> bool:
    if any("readinessProbe" in container for container in job.spec["containers"]):
        return False
    names = {port.get("name") for c in job.containers for port in c.get("ports") or ()}
    targets = (port["targetPort"] for port in service["spec"].get("ports") or ())
    return any(isinstance(target, int) or target in names for target in targets)


async def read_routes(service: str, client: Client) -> list[Route]:
    """List the routes to a Service. Raises REQUEST_ERRORS."""
    objects = []
    for kind in (*ROUTE_KINDS, GATEWAYS):
        try:
            listed = (await client.list(kind)).items
        except ApiError as error:
            if error.code != 404:  # the Gateway API need not be installed
                raise
        else:
            objects += [
                {**obj, "apiVersion": kind.api_version, "kind": kind.kind} for obj in listed
            ]
    return routes_to(service, objects)


async def with_surroundings(deployed: Deployed, world: World) -> Deployed:
    """Fill in `budgets`, `neighbors`, `hooks` and `lone_node`. Raises WorldError."""
    try:
        async with world.open_api(2) as client:
            budgets = (await client.list(POD_DISRUPTION_BUDGETS)).items
            pods = PodInfo.of((await client.list(PODS)).items)
            nodes = (await client.list(NODES)).items
            slices = (await client.list(ENDPOINT_SLICES, labels=SLICES["labels"])).items
            workloads = await list_all(client, ["deployments.apps", "statefulsets.apps"])
    except REQUEST_ERRORS as error:
        raise WorldError(f"the cluster cannot be read: {error}") from error
    services: dict[tuple[str, str], list[str]] = {}
    for part in slices:
        services.setdefault((meta.namespace(part), meta.labels(part)[SERVICE_NAME]), []).extend(
            endpoint.get("nodeName", "")
            for endpoint in part.get("endpoints") or ()
            if endpoint.get("conditions", {}).get("ready") is not False
        )
    zones = {meta.name(node): meta.labels(node).get(ZONE, "") for node in nodes}
    own = [pod.node for pod in deployed.own.pods]
    node = nodes_to_hit(zones, own, services.values(), whole_zone=False)
    zone = nodes_to_hit(zones, own, services.values(), whole_zone=True)
    neighbors = [pod for pod in pods if pod not in deployed.own.pods]
    return attrs.evolve(
        deployed,
        neighbors=list(filter(is_drained, neighbors)),
        hooks=list(filter(events_of, workloads)),
        budgets=budgets,
        lone_node=node[0] if node and node == zone else "",
    )


async def try_requests(load: HttpLoad, world: World, rounds: int = 1) -> Failed | None:
    """Send some requests, and return the first failure. Raises trio.TooSlowError and Invalid."""
    async with open_clients([load], world, JournalWriter(None, trio.current_time)) as clients:
        try:
            for _ in range(rounds):
                await clients[0].prepare()
        except Failed as error:
            return error
        except NotSent as error:
            return Failed(str(error))
    return None


def may_be_wrong_protocol(error: Failed) -> bool:
    """Whether a server fails like this if it cannot parse a request. TLS ports often answer 400."""
    return error.reply.failure in (Failure.LOST, Failure.TLS) or error.reply.status == 400


async def other_protocol(load: HttpLoad, world: World) -> str:
    """Return another protocol in which the load's port responds, or ""."""
    host = tuple(header for header in load.headers if header[0].lower() == "host")
    plain = HttpLoad(service=load.service, via=load.via, headers=host, timeout=2.0)
    order = (
        ("grpcs", "grpc", "https", "http") if load.is_grpc else ("https", "http", "grpcs", "grpc")
    )
    for protocol in (load.protocol, *order):
        with contextlib.suppress(trio.TooSlowError, ValueError):
            error = await try_requests(attrs.evolve(plain, protocol=protocol), world)
            if not error or (error.reply.failure is Failure.STATUS and error.reply.status != 400):
                return "" if protocol == load.protocol else protocol
    return ""


async def misses_pods(
    load: HttpLoad, pods: Sequence[PodInfo], client: Client, world: World
) -> bool:
    """Whether the pods' network counters prove that a proxy does not forward the requests to them.

    Every test would pass on the responses of a default backend, a redirect or a cache.
    """
    if (before := await _received_bytes(pods, client)) is None:
        return False
    enough = sum(ROUNDS) * GOOD_REQUESTS * REQUEST_BYTES_MIN
    with contextlib.suppress(trio.TooSlowError), trio.fail_after(TRIAL_SECONDS):
        for rounds in ROUNDS:
            error = await try_requests(load, world, rounds)
            now = await _received_bytes(pods, client)
            if error or now is None or now - before >= enough:
                return False
        return True
    return False


async def _received_bytes(pods: Sequence[PodInfo], client: Client) -> int | None:
    """Add up what the pods have received, or return None if a pod has no network of its own."""
    counters: dict[str, int] = {}
    for node in {pod.node for pod in pods}:
        response = await client.raw("GET", f"/api/v1/nodes/{node}/proxy/stats/summary")
        for entry in json.loads(response.body)["pods"] if response.status == 200 else ():
            if "rxBytes" in entry.get("network", ()):
                counters[entry["podRef"]["uid"]] = entry["network"]["rxBytes"]
    return sum(counters[pod.uid] for pod in pods) if all(p.uid in counters for p in pods) else None


@attrs.define
class Survey:
    """Looks at the Service of a load. It remembers the workloads as `read` found them."""

    given: Mapping[str, Any]
    """The options of the `http` load that the user's flags set."""
    dependencies: Sequence[str]
    timings: Timings
    rollback: Rollback = attrs.Factory(Rollback)
    waiter: Waiter = attrs.Factory(Waiter)
    awaits_services: bool = False
    """Whether an operator may still create the Services."""
    keeps_data: bool = False
    """See `Deployed.keeps_data`."""
    _workloads: Sequence[Template] = ()
    _rejections: list[float] = attrs.Factory(list)
    _has_served: bool = False
    _job_problem: str = ""
    options: Mapping[str, Any] = attrs.field(factory=dict, init=False)
    """The options of `load`, including those that follow from the manifests."""
    load: HttpLoad = attrs.field(init=False)
    routes: Sequence[Route] = attrs.field(default=(), init=False)

    def __attrs_post_init__(self) -> None:
        self.load = read_load(self.given)

    @property
    def request(self) -> str:
        """The request in words, such as "GET / over HTTPS"."""
        load = self.load
        text = load.grpc_method if load.is_grpc else f"{load.method} {load.path}"
        if load.protocol != "http":
            text += f" over {PROTOCOLS[load.protocol]}"
        return f"{text} for {load.host} via {load.via}" if load.via else text

    @property
    def _entry(self) -> str:
        return "/".join(self.load.entry[:2])

    @property
    def _service(self) -> str:
        return "/".join(self.load.address[:2])

    async def wait_until_serving(self, world: World) -> None:
        """Wait for ready pods and good responses. Raises NotReady, and Invalid for a wrong flag."""
        self._rejections.clear()
        async with world.open_api(2) as client:
            await self.waiter.until(
                partial(self._attempt, client, world),
                client,
                lambda obj: any(meta.uid(obj) == meta.uid(w.owner) for w in self._workloads),
                subject=self._service,
                request_seconds=GOOD_REQUESTS * self.load.timeout,
            )
        self.waiter.usual = RECOVERY_SECONDS

    async def _attempt(self, client: Client, world: World) -> None:
        backends = await self._backends(client, self._entry)
        services = {meta.key(obj): obj for obj in (await client.list(SERVICES)).items}
        self._workloads = [
            template
            for template in templates_in(await list_all(client, [*WORKLOADS, "cronjobs.batch"]))
            if any(template.is_behind(services[found.service]) for found in backends)
        ]
        self._job_problem = job_behind(services[self._service], self._workloads)
        self.waiter.startup = startup_seconds(self._workloads)
        if problem := _why_unready(*backends) or _why_too_few(self._workloads):
            raise NotReady(problem)
        if not self._has_served:
            await self._choose_request(services, client)
        await self._try_request(services, client, world)
        if self.load.via and not self._has_served:
            await self._check_forwarding(backends[0], client, world)
        self._has_served = True

    async def _choose_request(self, services: Mapping[str, Obj], client: Client) -> None:
        self.routes = await read_routes(self._service, client)
        service = services[self._service]
        proxy = services[self._entry] if self.load.via else None
        try:
            self.options = complete_request(
                self.given, service, proxy, self._workloads, self.routes
            )
        except WorldError as error:
            raise Invalid(str(error)) from None
        self.load = read_load(self.options)

    async def _try_request(self, services: Mapping[str, Obj], client: Client, world: World) -> None:
        try:
            error = await try_requests(self.load, world)
        except trio.TooSlowError:
            await self._check_policies(services[self._entry], client)
            await self._check_protocol(f"{self.request} gets no response", world)
            limit = duration_text(self.load.timeout)
            raise NotReady(f"{self.request} gets no response within {limit} (--timeout)") from None
        if error is None:
            return
        problem = f"{self.request} fails with {error}"
        if may_be_wrong_protocol(error):
            await self._check_protocol(problem, world)
        if error.reply.status == UPGRADE_REQUIRED:
            self._reject(problem, NO_WEBSOCKETS)
        if error.reply.failure is Failure.TLS:
            self._reject(
                problem,
                "set the server's name with --header 'Host: NAME', "
                "and do not require a client certificate",
            )
        if error.reply.blames_request and self.load.is_grpc:
            self._reject(problem, "set --grpc-method, --body or --header")
        if error.reply.blames_request:
            self._reject(problem, "set --path, --header or --status")
        doubt = port_doubt(services[self._entry], self.load.entry[2], self._workloads)
        doubt = doubt or self._job_problem
        is_relevant = doubt and error.reply.failure is not Failure.STATUS
        raise NotReady(f"{problem} ({doubt})" if is_relevant else problem)

    def _reject(self, problem: str, remedy: str) -> NoReturn:
        """Raise NotReady at first, and Invalid once the request is evidently wrong."""
        self._rejections.append(trio.current_time())
        is_early = self.load.via and self._rejections[-1] - self._rejections[0] < RELOAD_SECONDS
        if is_early or len(self._rejections) < ATTEMPTS:
            raise NotReady(problem)
        raise Invalid(f"{problem} before any fault: {remedy}")

    async def _check_protocol(self, problem: str, world: World) -> None:
        if self._has_served:
            return
        if other := await other_protocol(self.load, world):
            self._reject(problem, f"the port speaks {PROTOCOLS[other]}, so use --protocol {other}")
        reply = await raw_reply(self.load, world)
        if quoted := foreign_text(reply or b""):
            remedy = f"the port does not speak HTTP, but answers {quoted}; {OTHER_SUITE}"
            raise Invalid(f"{problem} before any fault: {remedy}")
        # A proxy in front of a server that is still starting also hangs up without a word.
        if reply == b"" and self._has_readiness_probes:
            self._reject(problem, f"the port {HANGS_UP}; {OTHER_SUITE}")
        elif reply == b"":
            raise NotReady(f"{problem}: unless it is starting, the port {HANGS_UP}; {OTHER_SUITE}")

    @property
    def _has_readiness_probes(self) -> bool:
        """Whether ready pods are known to have started their servers."""
        pods = (workload.spec["containers"] for workload in self._workloads)
        return all(any("readinessProbe" in container for container in pod) for pod in pods)

    async def _check_forwarding(self, own: Backends, client: Client, world: World) -> None:
        if await misses_pods(self.load, own.pods, client, world):
            self._reject(
                f"{self.request} does not reach the pods of {self._service}",
                "a redirect, a cache or another backend answers it, so set --path, "
                "--header 'Host: NAME' or --via SERVICE:PORT",
            )

    async def _check_policies(self, service: Obj, client: Client) -> None:
        """Raise NotReady if a NetworkPolicy drops the load, which comes from the nodes."""
        policies = await list_all(client, ["networkpolicies.networking.k8s.io"])
        port = port_of(service, self.load.entry[2])["targetPort"]
        for pod in (pod for pod in self._workloads if pod.is_behind(service)):
            node = pod.owner.get("status", {}).get("hostIP")
            if node and (found := blocking(pod, port, node, policies)):
                raise NotReady(
                    f"NetworkPolicy {', '.join(map(meta.key, found))} does not admit the load, "
                    f"which comes from the nodes, to port {port}. To admit it, give this to "
                    "k8slite, or with --name to `kubectl apply`: "
                    f"{as_flag(opening(found[0], port))}",
                    cause=Cause.BROKEN,
                )

    async def reset(self, failed: SuiteTest, world: World) -> None:
        """Replace damaged pods, whose errors the next test would take for its own."""
        # Only the outage of a dependency leaves dead connections or a crash back-off behind.
        if failed.kind != "dependency":
            return
        async with world.open_api(2) as client:
            own, *_ = await self._backends(client)
            pods = [pod for pod in own.pods if not why_not_deleted(pod, keeps_data=self.keeps_data)]
            if pods:
                say(f"replacing the pods of {self._service}")
                with trio.move_on_after(RECOVERY_SECONDS):
                    await delete_pods(pods, client)

    async def _backends(self, client: Client, *more: str) -> list[Backends]:
        services = {meta.key(each): each for each in (await client.list(SERVICES)).items}
        found = []
        for key in (self._service, *self.dependencies, *more):
            if key not in services:
                problem = unknown("Service", key, services)
                raise NotReady(problem) if self.awaits_services else Invalid(problem)
            selector = ",".join(map("=".join, services[key]["spec"].get("selector", {}).items()))
            if key == self._service and not selector:
                raise Invalid(f"the Service {key} has no selector, so it has no pods to test")
            namespace = meta.namespace(services[key])
            pods = (await client.list(PODS, namespace, labels=selector)).items if selector else []
            real = PodInfo.of(e for e in pods if not meta.deleting(e) and not why_no_target(e))
            if (served := without_jobs(real)) != real:
                real = served
                selector += f",{NO_JOBS}"
            alive = [pod for pod in real if not pod.has_ended]
            found.append(Backends(key, selector, alive, alive != real))
        return found

    async def read(self, world: World) -> Deployed:
        """Describe the Service and its surroundings. Raises WorldError."""
        try:
            async with world.open_api(2) as client:
                own, *others = await self._backends(client)
                entry = (await self._backends(client, self._entry))[-1]
                nodes = [e for e in (await client.list(NODES)).items if _is_usable(e, own)]
                return Deployed(
                    own=own,
                    dependencies=others,
                    proxy=entry if entry.pods and entry not in (own, *others) else None,
                    zones={meta.name(each): meta.labels(each).get(ZONE, "") for each in nodes},
                    timings=self.timings,
                    keeps_data=self.keeps_data,
                    job_problem=self._job_problem,
                    why_no_rollout=await self.rollback.remember(own, client),
                    rolled={
                        other.service: await self._why_not_rolled(other, client)
                        for other in others
                        if await _is_replicated_deployment(other, client)
                    },
                )
        except REQUEST_ERRORS as error:
            raise WorldError(f"the Service {self._service} cannot be read: {error}") from error

    async def _why_not_rolled(self, dependency: Backends, client: Client) -> str:
        reasons = (why_not_deleted(pod, keeps_data=self.keeps_data) for pod in dependency.pods)
        return next(filter(None, reasons), "") or await self.rollback.remember(dependency, client)


async def _is_replicated_deployment(backends: Backends, client: Client) -> bool:
    deployments = templates_in(await list_all(client, ["deployments.apps"]))
    selectors = [
        from_object(deployment.owner["spec"]["selector"])
        for deployment in deployments
        if deployment.namespace == backends.namespace and deployment.replicas > 1
    ]
    return any(selector.matches(pod.labels) for selector in selectors for pod in backends.pods)


def _is_usable(node: Obj, own: Backends) -> bool:
    """Whether the Service's pods run on a node, or no taint keeps pods away from it."""
    effects = {each["effect"] for each in node["spec"].get("taints") or ()} - {"PreferNoSchedule"}
    return not effects or any(pod.node == meta.name(node) for pod in own.pods)


def _why_too_few(workloads: Sequence[Template]) -> str:
    """Explain which workload has fewer pods than it, or its autoscaler's minimum, asks for."""
    for workload in workloads:
        obj = workload.owner
        ready = obj.get("status", {}).get("readyReplicas", 0)
        if obj["kind"] in REPLICATED and ready < workload.replicas:
            return f"{label_of(obj)} has {ready} of {workload.replicas} ready pods"
    return ""


def _why_unready(own: Backends, *others: Backends) -> str:
    for pod in (pod for each in (own, *others) for pod in each.pods):
        if not meta.condition_is(pod.obj, "Ready"):
            return f"{pod.name} is not ready"
    return "" if own.pods else f"no pod matches its selector {own.selector}"
