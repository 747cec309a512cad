"""A light cluster with an operator under test, as a `World`."""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any, Final, TypeVar
from urllib.parse import urlencode

import trio

from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.client.client import Client, ClientConfig, open_client
from k8slite.lab import journal as j
from k8slite.lab.checkers.object_history import History, Ref, ref_of
from k8slite.lab.faults.api_faults import ApiFault, user_name
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.faults.values import Fault
from k8slite.lab.journal.secrets.hiding import Passwords, digest_of
from k8slite.lab.journal.secrets.redaction import is_secret_copy
from k8slite.lab.worlds.fixtures.api_faults import OF_PROCESSES
from k8slite.lab.worlds.fixtures.credentials import certificate_of, write_kubeconfig
from k8slite.lab.worlds.fixtures.operators import Operator
from k8slite.lab.worlds.fixtures.surroundings import write_certificate
from k8slite.lab.worlds.light.cluster import LightCluster, open_light
from k8slite.lab.worlds.processes.world import ProcessWorld

T = TypeVar("T")

CERTIFICATE_NAME_MAX: Final = 64
ONLY_SIGNALS: Final = ("absence", "zombie-leader")
"""The faults that only signal the operator: another replica with its identity may need the API."""
EVENTS: Final[Mapping[str, Any]] = {
    "start": "started", "kill": "killed", "pause": "paused", "resume": "resumed",
}  # fmt: skip


class LightWorld(ProcessWorld):
    """A light cluster that also runs the operator, and records requests and changes at each `poll`.

    `account` is the operator's service account, and `workload` has the user's objects.
    """

    kind = "light"

    def __init__(
        self,
        cluster: LightCluster,
        stack: contextlib.ExitStack,
        journal: j.JournalWriter,
        account: str,
        workload: Sequence[Obj],
    ) -> None:
        super().__init__(cluster.layout, stack)
        self.cluster = cluster
        self.history = History()
        self.replicas: list[Operator] = []
        """The processes of the operator. Faults hit the last one."""
        self.applied: dict[Ref, Obj] = {}
        """The manifests of the workload that were stored, with the names that they got."""
        self.may_exit = False
        self.isolated = False
        """Whether each process of the operator gets ports of its own."""
        self.webhooks: Sequence[str] = ()
        """The Services whose webhooks it serves."""
        self.namespace = account.partition("/")[0]
        """The namespace of the operator's pod."""
        self.revision = cluster.request("GET", f"/k8slite/changes?after={2**62}")["revision"]
        self._journal, self._account, self._workload = journal, account, workload
        self._polled_at = 0.0
        self._polling = trio.Lock()
        self._down: set[int] = set()
        self._crash_is_due = False
        self._struck: dict[str, int] = {}
        """The number of the replica that each perturbation has signalled last."""
        journal.listeners.append(self.history.add)
        cluster.record_requests(account)

    def open_api(self, connections: int = 32) -> contextlib.AbstractAsyncContextManager[Client]:
        tls = self._admin_tls()
        return open_client(ClientConfig(endpoints=(self.place.api,), tls=tls), self.host)

    async def faults(self, since: float, evidence: bool = False) -> list[Injection]:
        return []  # nobody else knows this cluster

    async def call(self, function: Callable[..., T], *arguments: Any, **options: Any) -> T:
        """Call a method of the cluster or of an operator, all of which block."""
        return await trio.to_thread.run_sync(lambda: function(*arguments, **options))

    async def patch(self, ref: Ref, metadata: Obj) -> None:
        """Change an object as another party. It may be gone or have changed meanwhile."""
        target, patch = f"{ref.resource}/{ref.name}", {"metadata": metadata}
        with contextlib.suppress(ApiError):
            await self.call(self.cluster.patch, target, patch, namespace=ref.namespace)

    async def poll(self) -> None:
        """Record new requests and changes, and kill the operator if a crash is due."""
        async with self._polling:
            after, self._polled_at = self._polled_at, self._journal.now()
            requests, changes = await self.call(self._fetch)
            now = self._journal.now()
            wall = self.host.now()
            for each in requests:
                self._journal.write(j.OperatorRequest(now, now - wall + each["time"], each))
            for each in changes:
                self._journal.write(self._record_of(each, now, after))
        if self._crash_is_due and any("crash-after-write" in each["faults"] for each in requests):
            self._crash_is_due = False
            await self._strike("crash-after-write")
        for number, replica in enumerate(self.replicas, 1):
            if number not in self._down and (code := replica.returncode) is not None:
                self._down.add(number)
                allowed = self.may_exit or number < len(self.replicas)
                self._journal.write(j.OperatorProcess(now, "exited", number, code, allowed))

    def _fetch(self) -> tuple[list[Obj], list[Obj]]:
        last = self.history.requests[-1].number if self.history.requests else 0
        query = urlencode({"identity": user_name(self._account), "after": last})
        requests = self.cluster.request("GET", f"/k8slite/requests?{query}")["requests"]
        answer = self.cluster.request("GET", f"/k8slite/changes?after={self.revision}")
        self.revision = answer["revision"]
        return requests, answer["changes"]

    def _record_of(self, change: Obj, now: float, after: float) -> j.ObjectChanged:
        obj, resource = change["object"], change["resource"]
        metadata = obj["metadata"]
        metadata.pop("managedFields", None)
        if resource == "secrets":
            _hide_values(obj)
        ref = Ref(resource, metadata.get("namespace", ""), metadata["name"])
        for manifest in self._workload:
            wanted = manifest["metadata"]
            key = "name" if wanted.get("name") else "generateName"
            is_same = manifest["kind"] == change["kind"] and wanted[key] == metadata.get(key)
            if is_same and ref.namespace in ("", wanted.get("namespace") or "default"):
                self.applied[ref] = {**manifest, "metadata": {**wanted, "name": ref.name}}
        revision, event = change["revision"], change["type"]
        return j.ObjectChanged(now, after, revision, event, resource, obj, ref in self.applied)

    async def add_replica(self, command: str, directory: str) -> None:
        """Start one more process of the operator. Raises OSError."""
        await self._expire_locks()
        now = self._journal.now()
        self.replicas.append(await self.call(self._run_operator, command, directory))
        self._journal.write(j.OperatorProcess(now, "started", len(self.replicas)))

    def _run_operator(self, command: str, directory: str) -> Operator:
        cluster = self.cluster
        account = self._account
        user = user_name(self._account)
        namespace = account.partition("/")[0]
        groups = "system:serviceaccounts", f"system:serviceaccounts:{namespace}"
        # It gets both a token and a certificate, since some clients can use only one of them.
        config = json.loads(cluster.kubeconfig_for(account).read_text())
        credentials = config["users"][0]["user"]
        if max(map(len, (user, *groups))) <= CERTIFICATE_NAME_MAX:
            credentials |= certificate_of(cluster.layout, user, groups)
        write_certificate(temporary := cluster.layout.root / "run" / "tmp")
        environment = {
            "POD_NAME": f"operator-{len(self.replicas) + 1}",
            "POD_NAMESPACE": self.namespace,
            "TMPDIR": str(temporary),
            "KUBECONFIG": str(write_kubeconfig(cluster.layout, credentials, namespace)),
        }
        return cluster.run_operator(
            command,
            service_account=account,
            cwd=directory,
            env=environment,
            webhooks=self.webhooks,
            isolated=self.isolated,
            wait=False,
        )

    async def signal(self, method: str, number: int = 0) -> None:
        """Call `start`, `kill`, `pause` or `resume` of a replica, by default of the last one."""
        number = number or len(self.replicas)
        if method == "start":
            await self._expire_locks()
        elif method == "kill":
            self._down.add(number)
        now = self._journal.now()
        await self.call(getattr(self.replicas[number - 1], method))
        if method == "start":
            self._down.discard(number)
        self._journal.write(j.OperatorProcess(now, EVENTS[method], number))

    async def _expire_locks(self) -> None:
        """Delete the operator's Leases, so that its next process need not wait for their end."""
        await self.poll()
        created = {ref_of(each) for each in self.history.requests if each.effect == "created"}
        for ref in created & self.history.locks.keys():
            target = f"{ref.resource}/{ref.name}"
            await self.call(self.cluster.delete, target, namespace=ref.namespace)

    async def inject(self, fault: Fault, seed: int) -> Injection:
        await self.poll()
        name = fault.perturbation if isinstance(fault, ApiFault) else ""
        injection = Injection(id=0, fault=fault, evidence=Evidence(True, "it was signalled"))
        if name not in ONLY_SIGNALS:
            injection = await super().inject(fault, seed)
        if name in OF_PROCESSES:
            self._struck[name] = len(self.replicas)
            self._crash_is_due = name == "crash-after-write"
            if not self._crash_is_due:
                await self._strike(name)
        return injection

    async def _strike(self, perturbation: str) -> None:
        for method in OF_PROCESSES[perturbation][0]:
            await self.signal(method)

    async def heal(self, injection: Injection) -> Injection:
        name = injection.fault.perturbation if isinstance(injection.fault, ApiFault) else ""
        if name not in ONLY_SIGNALS:
            injection = await super().heal(injection)
        if name in OF_PROCESSES and OF_PROCESSES[name][1] and not self._crash_is_due:
            await self.signal(OF_PROCESSES[name][1], self._struck[name])
        return injection


def _hide_values(secret: Obj) -> None:
    """Replace a Secret's values with digests, including the copies in its annotations."""
    data = secret.get("data", {})
    notes = secret["metadata"].get("annotations", {})
    hide = Passwords({"kind": "Secret", "data": data}).hide_document
    copies = [
        key
        for key, text in notes.items()
        if key.endswith("-configuration") or is_secret_copy(text) or hide(text) != text
    ]
    for values, keys in ((data, data), (notes, copies)):
        for key in keys:
            values[key] = digest_of(values[key])


@contextlib.asynccontextmanager
async def open_light_world(
    journal: j.JournalWriter, account: str, workload: Sequence[Obj], allow_egress: str = ""
) -> AsyncIterator[LightWorld]:
    """Start a light cluster, which ends with its operators after the block. Raises CannotStart."""
    stack = contextlib.ExitStack()
    opening = open_light(allow_egress=allow_egress or None)
    try:
        yield await trio.to_thread.run_sync(
            lambda: LightWorld(stack.enter_context(opening), stack, journal, account, workload)
        )
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(stack.close)
