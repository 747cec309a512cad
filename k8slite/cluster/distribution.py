"""Whose programs form a cluster's control plane: k8slite's own, or upstream's.

`distribution_of` is the only place that tells them apart. Every process of a cluster imports this
module, so each method imports what only it needs.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    contextmanager,
    nullcontext,
)
from functools import partial
from typing import TYPE_CHECKING, TypeAlias

import attrs

from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import CONTROL_ROLES, ClusterSpec, Component, components
from k8slite.cluster.state.layout import Layout

if TYPE_CHECKING:
    from k8slite.cluster.components.context import Context, Running
    from k8slite.cluster.store.interface import StoreAdmin, StoreData
    from k8slite.network.topology import Switch

Opener: TypeAlias = Callable[["Context"], AbstractAsyncContextManager["Running"]]


@attrs.frozen
class Distribution:
    """k8slite's own control plane."""

    _spec: ClusterSpec

    def programs(self) -> str:
        """Name the programs that the user supplies, or return "" if there are none."""
        return ""

    def why_no_start(self) -> str:
        """Explain which program is missing or unsupported, or return ""."""
        return ""

    def why_not_on(self, layout: Layout) -> str:
        """Explain why the programs may not open this cluster's data, or return ""."""
        return ""

    def program_files(self) -> dict[str, str]:
        """Return the files of the programs that the user supplies, by role. Raises ValueError."""
        return {}

    def why_not(self, feature: str) -> str:
        """Explain why a feature that needs k8slite's own components is missing, or return ""."""
        return ""

    def make_credentials(self, layout: Layout, place: Place) -> None:
        """Create what is needed beyond the usual certificates. Raises OSError, ValueError."""

    def store_data(self, layout: Layout) -> StoreData:
        from k8slite.cluster.store.raftkv_data import RaftkvData

        return RaftkvData(layout, self._spec)

    def recovering_stopped(self, layout: Layout) -> AbstractContextManager[None]:
        """Enclose the recovery of a stopped cluster's store, in order to complete its runbook."""
        return nullcontext()

    def open_store_admin(self, context: Context) -> AbstractAsyncContextManager[StoreAdmin]:
        from raftkv.client import open_client

        tls = context.tls("store-ca", "store-client")
        host = context.host
        return open_client(context.place.raft_clients(), host.net, tls=tls, rng=host.rng)

    @property
    def has_own_networks(self) -> bool:
        """Whether each component has a network namespace, so that scaling must `connect` again."""
        return False

    @property
    def is_store_on_switch(self) -> bool:
        """Whether store members listen in the nodes' network, which must then exist first."""
        return self._spec.bridged and self._spec.metrics

    def switch_addresses(self, place: Place) -> dict[str, list[str]]:
        """Return the IP addresses by which the nodes' switch recognises single components."""
        if not self._spec.bridged or self._spec.timings.protections.shared_endpoint:
            return {}
        servers = (each for each in components(self._spec) if each.role == "apiserver")
        return {each.name: [place.control_plane_address(each.number)] for each in servers}

    def connect(self, switch: Switch, place: Place) -> None:
        """Connect the control plane to the nodes' switch. Raises OSError."""
        from k8slite.network.control_planes import connect_control_planes

        if self._spec.has_plane_addresses:
            connect_control_planes(switch, place.control_plane_addresses())

    @contextmanager
    def launch(self, component: Component, place: Place, layout: Layout) -> Iterator[Opener | None]:
        """Start a component's program in its new process. Raises OSError, ValueError.

        Yields the function that reports how the program is doing, or None if the component is ours.
        """
        yield None


class _Upstream(Distribution):
    """etcd, kube-apiserver, kube-controller-manager and kube-scheduler."""

    def programs(self) -> str:
        from k8slite.cluster.upstream.programs import describe

        # A running cluster may have been started with another PATH.
        return "upstream Kubernetes" if self.why_no_start() else describe(self._spec.upstream_dir)

    def why_no_start(self) -> str:
        from k8slite.cluster.upstream.programs import UnusableProgram, describe

        try:
            describe(self._spec.upstream_dir)
        except UnusableProgram as error:
            return str(error)
        return ""

    def why_not_on(self, layout: Layout) -> str:
        from k8slite.cluster.upstream import last_versions
        from k8slite.cluster.upstream.programs import UnusableProgram

        try:
            last_versions.check(layout, self._spec)
        except UnusableProgram as error:
            return str(error)
        return ""

    def program_files(self) -> dict[str, str]:
        from k8slite.cluster.upstream.programs import PROGRAMS, find

        directory = self._spec.upstream_dir
        return {role: os.path.realpath(find(name, directory)) for role, name in PROGRAMS.items()}

    def why_not(self, feature: str) -> str:
        return f"{feature} needs k8slite's own control plane: leave out --upstream"

    def make_credentials(self, layout: Layout, place: Place) -> None:
        from k8slite.cluster.identity.certificates import identities_of
        from k8slite.cluster.upstream.credentials import make_credentials

        make_credentials(layout.pki, identities_of(self._spec, place), place.api)

    def store_data(self, layout: Layout) -> StoreData:
        from k8slite.cluster.upstream.etcd_data import EtcdData

        return EtcdData(layout, self._spec)

    def recovering_stopped(self, layout: Layout) -> AbstractContextManager[None]:
        from k8slite.cluster.upstream.while_stopped import between_stop_and_start

        return between_stop_and_start(layout, self._spec)

    def open_store_admin(self, context: Context) -> AbstractAsyncContextManager[StoreAdmin]:
        from k8slite.cluster.upstream.etcd_members import EtcdAdmin

        return nullcontext(EtcdAdmin(context.layout))

    @property
    def has_own_networks(self) -> bool:
        return True

    @property
    def is_store_on_switch(self) -> bool:
        return True

    def switch_addresses(self, place: Place) -> dict[str, list[str]]:
        from k8slite.cluster.upstream.addresses import all_addresses

        return all_addresses(self._spec, place)

    def connect(self, switch: Switch, place: Place) -> None:
        from k8slite.network.control_planes import connect_components

        routes = {place.pod_cidr(n): place.node_address(n) for n in self._spec.node_numbers}
        connect_components(switch, self.switch_addresses(place), routes)

    @contextmanager
    def launch(self, component: Component, place: Place, layout: Layout) -> Iterator[Opener | None]:
        if component.role not in CONTROL_ROLES:
            yield None
            return
        from k8slite.cluster.upstream import commands, etcd_start, launching, monitors, programs
        from k8slite.network.control_planes import component_namespace
        from k8slite.network.namespaces import path_of

        path = programs.find(programs.PROGRAMS[component.role], self._spec.upstream_dir)
        command = [path, *commands.flags_of(component, self._spec, place, layout)]
        is_member = component.role == "raftkv"
        own = layout, self._spec, component.number

        def prepare(command: Sequence[str]) -> Sequence[str]:
            if is_member:
                flags = commands.versioned_etcd_flags(programs.version_of(programs.ETCD, path))
                return etcd_start.prepare_member(*own, [*command, *flags])
            etcd_start.wait_for_member(*own)
            return command

        hear = etcd_start.damage_recorder(layout, component.number) if is_member else None
        netns = path_of(component_namespace(layout.network(self._spec.name), component.name))
        with launching.become(command, netns, component.name, prepare, hear) as program:
            yield partial(monitors.open_monitor, program, path)


def distribution_of(spec: ClusterSpec) -> Distribution:
    return _Upstream(spec) if spec.upstream else Distribution(spec)
