"""Checks whether a pod is its application's leader."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import trio

from k8slite.api import meta
from k8slite.api.kinds import LEASES, PODS
from k8slite.api.selectors import parse_labels
from k8slite.api.status import ApiError
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.base.sighting import ANSWER_SECONDS, ENDED, LOOP, Sighting, excerpt
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.runner.observers.pods import containers_of
from k8slite.lab.targets.apps import App, LeaderRule
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import is_identity_of
from k8slite.lab.workloads.application.load import Driver
from k8slite.lab.workloads.application.status import Probe
from k8slite.lab.workloads.clients import command_of
from k8slite.lab.workloads.workload import LoadClient
from k8slite.lab.world import PodInspector, RunsClients, World, WorldError
from raftkv.base.http.client import ConnectionLost, encode_request

if TYPE_CHECKING:
    from k8slite.client.execution import Execution

SEEN_MAX: Final = 200


class Answer(NamedTuple):
    """Whether a pod is the leader (None if unknown), with the supporting observation."""

    leads: bool | None
    seen: str


class Questioner:
    """Checks whether one pod is the leader. Use it from a single task, and close it afterwards.

    Without an `inspector`, as for simulated pods, it has to trust the pod's status and use the API.
    `by_lease` answers a `lease` rule for a running pod, instead of the identity in the Lease.
    """

    def __init__(
        self,
        rule: LeaderRule,
        client: Client,
        *,
        inspector: PodInspector | None = None,
        by_lease: Callable[[PodInfo, Sighting], Answer] | None = None,
        probe: Probe | None = None,
    ) -> None:
        self._probe = probe
        self._rule = rule
        self._client = client
        self._inspector = inspector
        self._by_lease = by_lease
        self._shell: Execution | None = None
        self.sighting = Sighting("stopped")
        """The state of the pod at the last question."""

    async def ask(self, pod: PodInfo) -> Answer:
        with trio.move_on_after(ANSWER_SECONDS):
            self.sighting = await self._inspect(pod)
            # A label or a Lease can outlast the program that has set it.
            if self.sighting.state == "stopped":
                return Answer(False, "no container runs")
            if self.sighting.state == "frozen":
                return Answer(False, "it is frozen")
            try:
                return await self._ask_running(pod, self.sighting)
            except REQUEST_ERRORS as error:
                return Answer(None, str(error))
        return Answer(None, "no answer")

    async def _inspect(self, pod: PodInfo) -> Sighting:
        if self._inspector:
            return await self._inspector.inspect(pod, self._rule)
        runs = any("running" in status.get("state", {}) for status in containers_of(pod.obj))
        return Sighting("running" if runs else "stopped")

    async def _ask_running(self, pod: PodInfo, sighting: Sighting) -> Answer:
        rule = self._rule
        if rule.client:
            return await _by_client(self._probe, pod)
        if self._probe:
            return await _by_role(self._probe, pod)
        if rule.label:
            return await self._by_label(pod)
        if rule.lease and self._by_lease:
            return self._by_lease(pod, sighting)
        if rule.lease:
            return await _by_identity(rule, pod, self._client)
        if self._inspector and (rule.http or self._inspector.can_exec):
            return _judged(rule, sighting.succeeded, sighting.result, sighting.output)
        return await (self._by_command(pod) if rule.exec else _by_http(rule, pod, self._client))

    async def _by_label(self, pod: PodInfo) -> Answer:
        labels = pod.labels
        if self._inspector:
            # While the API is down, a program that steps down cannot remove its label.
            named = f"metadata.name={pod.name}"
            listed = (await self._client.list(PODS, pod.namespace, fields=named)).items
            labels = next((meta.labels(obj) for obj in listed if meta.uid(obj) == pod.uid), {})
        text = ",".join(f"{key}={value}" for key, value in labels.items())
        return Answer(parse_labels(self._rule.label).matches(labels), f"its labels are {text}")

    async def _by_command(self, pod: PodInfo) -> Answer:
        """Run an `exec` rule through the API server and the kubelet."""
        from k8slite.client.execution import Execution  # with WebSockets, which few runs need

        rule, shell, self._shell = self._rule, self._shell, None
        container = rule.container or pod.obj["spec"]["containers"][0]["name"]
        is_line = isinstance(rule.exec, str)
        output = b""
        command = ["sh", "-c", LOOP, "sh", str(rule.exec)] if is_line else rule.exec
        shell = shell or await Execution.start(
            self._client, pod.namespace, pod.name, container, command
        )
        try:
            await shell.write(b"\n")
            while part := await shell.read():
                output = excerpt(output + part, rule.contains)
                if ended := ENDED.search(output):
                    self._shell, code, output = shell, int(ended[1]), output[: ended.start()]
                    break
            else:
                code = shell.exit_code()
                if is_line:
                    return Answer(None, f"the shell ended with exit code {code}")
        finally:
            if self._shell is None:
                await shell.aclose()
        return _judged(rule, code == 0, f"exit code {code}", output.decode(errors="replace"))

    async def aclose(self) -> None:
        if self._shell:
            await self._shell.aclose()
        if self._probe:
            await self._probe.aclose()


async def open_role_probes(
    app: App, world: World, nursery: trio.Nursery
) -> Callable[[], Probe] | None:
    """Return a maker of probes if the app has a `database` rule. Raises Invalid and WorldError."""
    if not (app.leader and app.leader.database):
        return None
    if not isinstance(world, RunsClients):
        raise WorldError("a `database` rule needs pods that really run, and this cluster has none")
    launcher = await world.launcher(command_of(app.leader.database), "", ".")
    return partial(Probe, launcher, dict(app.leader.env), nursery)


def client_probes(
    app: App, clients: Sequence[LoadClient], nursery: trio.Nursery
) -> Callable[[], Probe] | None:
    """Return a maker of probes if the app has a `client` rule, and its load has begun."""
    own = (each for each in clients if isinstance(each, Driver) and each.app == app.name)
    driver = next(own, None)
    if driver and app.leader and app.leader.client:
        return partial(driver.new_probe, nursery)
    return None


async def _by_client(probe: Probe | None, pod: PodInfo) -> Answer:
    if probe is None:
        return Answer(False, "its load has not begun")
    answer = await probe.ask_if_leader(pod)
    if answer.outcome != "ok":
        return Answer(False if answer.outcome == "fail" else None, answer.reason)
    said = redacted(answer.error)[:SEEN_MAX]
    return Answer(answer.value, said or f"its client answers {str(answer.value).lower()}")


async def _by_role(probe: Probe, pod: PodInfo) -> Answer:
    answer = await probe.ask(pod)
    if answer.outcome != "ok":
        return Answer(False if answer.outcome == "fail" else None, answer.reason)
    status = answer.value
    return Answer(status.role == "primary", redacted(status.error) or f"it is a {status.role}")


async def _by_http(rule: LeaderRule, pod: PodInfo, client: Client) -> Answer:
    """Run an `http` rule through the API server's pod proxy."""
    port, _, path = rule.http.partition("/")
    target = f"{PODS.path(pod.namespace, pod.name)}:{port}/proxy/{path}"
    # `Client.raw` would repeat the request after 503, which is the usual answer of a follower.
    connection, headers = await client.dial()
    headers = [*headers, ("K8slite-Dial", "inside")]
    try:
        head = await connection.request(encode_request("GET", target, "k8slite", headers, None))
        body = (await connection.receive_all()).decode(errors="replace")
    except ConnectionLost as error:
        return Answer(None, str(error))
    finally:
        await connection.aclose()
    is_ok = 200 <= head.status < 300
    answer = _judged(rule, is_ok, f"status {head.status}", body)
    is_from_api = not is_ok and '"kind":"Status"' in body
    return answer._replace(leads=None) if is_from_api and "refused" not in body else answer


async def _by_identity(rule: LeaderRule, pod: PodInfo, client: Client) -> Answer:
    namespace, _, name = rule.lease.rpartition("/")
    try:
        lease = await client.get(LEASES, name, namespace or pod.namespace)
    except ApiError as error:
        if error.code != 404:
            raise
        return Answer(False, f"there is no Lease {rule.lease}")
    holder = (lease.get("spec") or {}).get("holderIdentity") or ""
    return Answer(is_identity_of(holder, pod.name), f"the Lease's holder is {holder!r}")


def _judged(rule: LeaderRule, is_ok: bool | None, result: str, text: str) -> Answer:
    seen = ": ".join(filter(None, [result, redacted(" ".join(text.split()))[:SEEN_MAX]]))
    return Answer(is_ok and rule.contains in text, seen)
