"""Observes the pods of a real cluster through its audit logs and its pod inspector."""

from __future__ import annotations

import contextlib
import time
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.requests import Restart
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state import pod_audit
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.upstream.addresses import private_address
from k8slite.kubelet.paths import Paths
from k8slite.lab.base.sighting import Sighting
from k8slite.lab.injection.processes.inspection.pod_request import InspectPod
from k8slite.lab.injection.processes.inspection.requests import (
    ObservePods,
    inspector_socket,
)
from k8slite.lab.injection.processes.remote import ASK_SECONDS
from k8slite.lab.journal.work_records import Audited
from k8slite.lab.runner.observers.pods import containers_of
from k8slite.lab.runner.observers.sources import Tails
from k8slite.lab.targets.apps import LeaderRule
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import uid_on_node
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes.audit_events import AuditReader

RETRY_SECONDS: Final = 0.05
LOGGING_SECONDS: Final = 0.5
"""How much later than its timestamp an audit event may reach its file."""


class ProcessInspector:
    """The `PodInspector` of a real cluster. Creating it blocks, and raises WorldError.

    Without `inspects`, it only reads the audit logs. With `restarts`, it restarts any API server
    that cannot begin to audit otherwise.
    """

    def __init__(
        self, layout: Layout, spec: ClusterSpec, *, inspects: bool, restarts: bool
    ) -> None:
        self.can_exec = spec.runtime != "cri"
        self._layout = layout
        try:
            self._line = control.Line(layout.socket, ObservePods(inspects))
            for server in self._line.answer.unaudited if restarts else ():
                control.ask(layout.socket, Restart(server), seconds=ASK_SECONDS)
        except (control.NotRunning, control.Refused, OSError) as error:
            raise WorldError(f"the pods of {spec.name!r} cannot be observed: {error}") from error
        directory = pod_audit.directory_of(layout, spec)
        self._read_at = time.time()
        self._audit = Tails(directory, f"*{pod_audit.SUFFIX}", from_end=False)
        numbers = spec.plane_numbers
        self._reader = AuditReader([private_address("controller-manager", n) for n in numbers])
        for line in self._audit.lines():  # pods often request their tokens as they start
            self._reader.learn_tokens(line)

    def close(self) -> None:
        self._audit.close()
        self._line.close()

    def new_records(self) -> list[Audited]:
        earliest = self._read_at - LOGGING_SECONDS
        self._read_at = time.time()
        found = []
        lines = self._audit.lines()
        for line in lines:  # another API server's log may have a token's first use
            self._reader.learn_tokens(line)
        for write in (record for line in lines for record in self._reader.records_in(line)):
            # A fault may skew an API server's clock, but we know when its line has appeared.
            skew = write.end - min(max(write.end, earliest), time.time())
            found.append(write._replace(t=write.t - skew, end=write.end - skew))
        return sorted(found, key=lambda write: write.end)

    def logs_of(self, pod: PodInfo) -> Path:
        paths = Paths(self._layout.node(pod.node))
        return paths.pod_logs(pod.namespace, pod.name, uid_on_node(pod.obj))

    async def inspect(self, pod: PodInfo, rule: LeaderRule) -> Sighting:
        if not pod.node:
            return Sighting("stopped")
        request = InspectPod(_located(pod), http=rule.http, contains=rule.contains)
        # Only the check of a leader's work needs to know what was in flight.
        request = attrs.evolve(request, counts_connections=rule.watches_work)
        if rule.exec and self.can_exec:
            container = rule.container or pod.obj["spec"]["containers"][0]["name"]
            if isinstance(rule.exec, str):
                request = attrs.evolve(request, container=container, script=rule.exec)
            else:
                request = attrs.evolve(request, container=container, command=tuple(rule.exec))
        while True:
            with contextlib.suppress(control.NotRunning, control.Refused):  # it may be starting
                return await control.request(inspector_socket(self._layout), request)
            await trio.sleep(RETRY_SECONDS)


def _located(pod: PodInfo) -> Obj:
    """Reduce a pod to the fields that locate its containers, since requests must be small."""
    names = [{"name": container["name"]} for container in pod.obj["spec"]["containers"]]
    statuses = [
        {"name": status["name"], "containerID": status["containerID"], "state": {"running": {}}}
        for status in containers_of(pod.obj)
        if "containerID" in status
    ]
    return {
        "metadata": {"namespace": pod.namespace, "name": pod.name, "uid": uid_on_node(pod.obj)},
        "spec": {"nodeName": pod.node, "containers": names},
        "status": {"podIP": pod.ip, "containerStatuses": statuses},
    }
