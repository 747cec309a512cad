"""The types and the supervisor interface shared by a real cluster's fault mechanisms."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol, TypeAlias, TypeVar

from k8slite.cluster.control_socket.messages import Request
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.settings.timings import Timings
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.supervision.endpoint import Endpoint
from k8slite.cluster.supervision.starvation import StarvationWatch
from k8slite.lab.injection import injector, served

T = TypeVar("T")


class SupervisorView(Protocol):
    """The supervisor, as far as faults need it."""

    layout: Layout
    spec: ClusterSpec
    place: Place
    timings: Timings
    endpoint: Endpoint
    starvation: StarvationWatch
    deleted: set[str]

    @property
    def children(self) -> Mapping[str, SupervisedProcess]: ...
    def kill(self, kept: SupervisedProcess, seconds: float) -> int: ...
    def pause(self, kept: SupervisedProcess) -> int: ...
    def resume(self, kept: SupervisedProcess) -> int: ...
    async def job(self, request: Request[T]) -> T: ...


Active: TypeAlias = injector.Active[SupervisedProcess]
Mechanism: TypeAlias = served.Mechanism[SupervisedProcess]
