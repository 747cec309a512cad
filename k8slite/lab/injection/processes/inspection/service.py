"""Keeps auditing on and the pod inspector running for as long as a test is connected."""

from __future__ import annotations

import contextlib
import logging
from typing import Final

import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.processes.supervised import StartFailed, SupervisedProcess
from k8slite.cluster.state import pod_audit
from k8slite.lab.injection.processes.active import SupervisorView
from k8slite.lab.injection.processes.inspection.requests import (
    ObservePods,
    Observing,
    ReviewAudit,
    RunPodInspector,
)
from raftkv.base.text_files import read_host_file

log = logging.getLogger(__name__)

RESTART_SECONDS: Final = 0.5


class InspectionService:
    """Answers `ObservePods` in the supervisor. Several tests may be connected at once."""

    def __init__(self, cluster: SupervisorView, nursery: trio.Nursery) -> None:
        self._cluster = cluster
        self._nursery = nursery
        self._clients = 0
        self._inspector: trio.CancelScope | None = None

    async def connect(self, request: ObservePods) -> control.OpenAnswer:
        try:
            pod_audit.switch_file(self._cluster.layout).touch()
        except OSError as error:
            raise control.Refused(f"auditing cannot be switched on: {error}") from error
        self._clients += 1
        if request.inspector and self._inspector is None:
            self._inspector = trio.CancelScope()
            self._nursery.start_soon(self._run_inspector, self._inspector)
        await self._review_audit()
        unaudited = tuple(server.name for server in self._servers() if self._lacks_flag(server))
        return control.OpenAnswer(Observing(unaudited), self._disconnect)

    def _disconnect(self) -> None:
        self._clients -= 1
        if self._clients:
            return
        with contextlib.suppress(OSError):
            pod_audit.switch_file(self._cluster.layout).unlink()
        self._nursery.start_soon(self._review_audit)
        if self._inspector is not None:
            self._inspector.cancel()
            self._inspector = None

    def _servers(self) -> list[SupervisedProcess]:
        children = self._cluster.children.values()
        return [child for child in children if child.component.role == "apiserver"]

    async def _review_audit(self) -> None:
        for server in self._servers():
            if server.process is not None:
                await server.process.tell(ReviewAudit())
                await server.status()  # it answers in order, so the change is now in effect

    def _lacks_flag(self, server: SupervisedProcess) -> bool:
        """Whether this is a kube-apiserver without auditing, which only its flags can enable."""
        if not self._cluster.spec.upstream or server.process is None:
            return False
        return "--audit-log-path" not in read_host_file(f"/proc/{server.process.pid}/cmdline")

    async def _run_inspector(self, scope: trio.CancelScope) -> None:
        with scope:
            while True:
                try:
                    await self._cluster.job(RunPodInspector())
                except StartFailed as error:
                    log.error("the pod inspector has ended, and is started again: %s", error)
                await trio.sleep(RESTART_SECONDS)
