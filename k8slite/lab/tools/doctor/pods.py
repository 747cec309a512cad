"""The pods on which `doctor --full` runs its trials."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any, Final

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.client import REQUEST_ERRORS, connect
from k8slite.client.execution import Execution
from k8slite.lab.worlds.fixtures.objects import WaitFailed
from k8slite.lab.worlds.processes.fixture import ProcessCluster

PATIENCE_SECONDS: Final = 40.0
SCRIPT_SECONDS: Final = 30.0
PORT: Final = 18_089
SERVE: Final = f'echo served >index.html; exec httpd -f -p "$POD_IP:{PORT}" -h .'
IN_VOLUME: Final = 'cd "${K8SLITE_ROOT:-}/data" || exit; '


class NoEffect(Exception):
    """Raised when a trial does not have its expected effect. The message says what happened."""


@attrs.frozen
class Pods:
    """A web server behind a Service, and its client on another node if there is one."""

    cluster: ProcessCluster

    def start(self) -> None:
        self.create("server", SERVE, {"nodeName": "node-1"})
        self.create("client", "exec sleep 9999", {"nodeName": f"node-{self.cluster.spec.nodes}"})
        self.apply(
            "v1", "Service", "server", {"selector": {"app": "server"}, "ports": [{"port": PORT}]}
        )
        self.wait_for_shell("server")
        self.wait_for_shell("client")

    def apply(self, version: str, kind: str, name: str, spec: Obj) -> None:
        metadata = {"name": name, "labels": {"app": name}}
        self.cluster.apply(
            {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}
        )

    def create(self, name: str, script: str, spec: Obj, **of_container: Any) -> None:
        """Create a pod that runs a script of sh in its volume."""
        container = {
            "name": "main",
            "image": "busybox",
            "command": ["sh", "-c", IN_VOLUME + script],
            "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }
        usual = {
            "containers": [container | of_container],
            "volumes": [{"name": "data", "emptyDir": {}}],
            "terminationGracePeriodSeconds": 0,
        }
        self.apply("v1", "Pod", name, usual | spec)

    def container(self, pod: str) -> Obj:
        """The status of a pod's container. Raises KeyError if it has none yet."""
        status: Obj = self.cluster.get(f"pod/{pod}")["status"]["containerStatuses"][0]
        return status

    def shell(self, script: str, pod: str = "client") -> str:
        """The output of a script in a pod's volume; "" if it did not run to its end."""
        return trio.run(self._shell, script, pod)

    async def _shell(self, script: str, pod: str) -> str:
        command, output = ["sh", "-c", IN_VOLUME + script], b""
        async with connect(self.cluster.kubeconfig) as client:
            with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(SCRIPT_SECONDS):
                execution = await Execution.start(client, "default", pod, "main", command)
                async with contextlib.aclosing(execution):
                    while part := await execution.read():
                        output += part
                    execution.exit_code()
                return output.decode(errors="replace").strip()
        return ""

    def wait_for_shell(self, pod: str = "client") -> None:
        self.expect(lambda: self.shell("echo up", pod) == "up", f"the pod {pod} does not run")

    def fetch(self, host: str = "") -> str:
        """Request the Service from the client pod, and return "served" or "failed"."""
        host = host or self.cluster.get("service/server")["spec"]["clusterIP"]
        return self.shell(
            f"(timeout 2 wget -q -O- http://{host}:{PORT}/ || echo failed) 2>/dev/null"
        )

    def expect_service(self, host: str = "") -> None:
        self.expect(lambda: self.fetch(host) == "served", "a pod does not reach a Service")

    def expect_outage(
        self, during: Callable[[], contextlib.AbstractContextManager[object]], host: str = ""
    ) -> None:
        """Check that the Service works before and after a fault, and not during it."""
        self.expect_service(host)
        with during():
            self.expect(lambda: self.fetch(host) == "failed", "the Service still answers")
        self.expect_service(host)

    def expect(self, condition: Callable[[], object], otherwise: str) -> None:
        """Wait for a condition. Raises NoEffect, with the cluster's last warning."""
        try:
            self.cluster.eventually(condition, timeout=PATIENCE_SECONDS)
        except WaitFailed:
            warnings = [each for each in self.cluster.list("events") if each["type"] == "Warning"]
            if last := max(
                warnings, key=lambda each: each.get("lastTimestamp") or "", default=None
            ):
                otherwise += f" (the last warning: {last['message']})"
            raise NoEffect(otherwise) from None
