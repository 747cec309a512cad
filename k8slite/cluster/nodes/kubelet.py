"""Opens the kubelet of a node."""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING

import attrs

from k8slite.api.values.cidrs import addresses_of, first_range
from k8slite.cluster.components import tuning
from k8slite.cluster.components.context import Context, Running
from k8slite.cluster.host.capabilities import why_no_pods
from k8slite.cluster.nodes.hosts import apply_saved_sysctls, host_of, isolated_host_of, open_host
from k8slite.cluster.nodes.machines import labels_of
from k8slite.cluster.nodes.settings import configured, prepare_files
from k8slite.cluster.nodes.system_pods import withdraw_stale_pods
from k8slite.kubelet.images.puller import Way

if TYPE_CHECKING:
    from k8slite.api.meta import Obj
    from k8slite.client.client import ClientConfig
    from k8slite.kubelet.config import KubeletConfig
    from k8slite.kubelet.runtime.interface import PodNetwork
    from k8slite.kubelet.stats.machine import Measure
    from k8slite.network.cni.network import CniNetwork


@asynccontextmanager
async def open_kubelet(context: Context) -> AsyncIterator[Running]:
    from k8slite.kubelet.images.store import ImageStore
    from k8slite.kubelet.kubelet import open_kubelet
    from k8slite.kubelet.runtime.choose import open_runtime
    from k8slite.kubelet.runtime.interface import RuntimeFailure

    spec = context.spec
    root = context.layout.node(context.component.node)
    pod_cidr = context.place.pod_cidr(context.component.number)
    if spec.cni_conf:
        pod_cidr = first_range(pod_cidr)  # CNI plugins only get the IPv4 range
    network, network_problem = _node_network(context, root / "network", pod_cidr)
    prepare_files(spec, context.component.number, root)
    _export_node_network(context)
    withdraw_stale_pods(context.layout, spec)
    config = configured(spec, context.component.number, _kubelet_config(context, root, pod_cidr))
    images = ImageStore(context.layout.images)
    opening = open_runtime(
        spec.runtime,
        root,
        context.host,
        images,
        _way_to_registries(context),
        endpoint=spec.runtime_endpoint,
        netns=_netns(context),
        handlers=[*filter(None, spec.runtime_handlers.split(","))],
        confinement=host_of(spec, context.layout, context.component.number).confinement(),
        refusal=why_no_pods(context.layout.root) if spec.runtime == "none" else "",
    )
    async with AsyncExitStack() as stack:
        number = context.component.number
        host = await stack.enter_async_context(
            open_host(spec, context.layout, context.place, number)
        )
        if number in spec.plane_nodes.values():
            from k8slite.cluster.state.plane_files import install_files

            install_files(context.layout, spec, number, host)
        if spec.isolated_nodes:
            apply_saved_sysctls(host, root, _netns(context))
        if plane := spec.api_nodes.get(number):
            from k8slite.cluster.nodes.api_access import open_api_port

            await stack.enter_async_context(open_api_port(context, plane))
        # Drivers write CDI specifications on the node, and toolkits on the machine.
        on_node = [Path(host.resolve(str(directory))) for directory in config.cdi_directories]
        config = attrs.evolve(
            config,
            node_host=host,
            network_problem=network_problem,
            cdi_directories=tuple(dict.fromkeys([*config.cdi_directories, *on_node])),
        )
        try:
            runtime = await stack.enter_async_context(opening)
        except RuntimeFailure as failure:
            raise OSError(f"--runtime {spec.runtime_flag}: {failure}") from failure
        kubelet = await stack.enter_async_context(
            open_kubelet(config, context.host, runtime, network, _measuring(context))
        )
        await stack.enter_async_context(context.hooks.beside_kubelet(kubelet))
        yield Running(lambda: {"pods": len(kubelet.pods()), "runtime": spec.runtime})


def _measuring(context: Context) -> Measure:
    from k8slite.kubelet.stats.machine import read_machine_state

    return lambda root, since: context.hooks.after_measuring(read_machine_state(root, since))


def _kubelet_config(context: Context, root: Path, pod_cidr: str) -> KubeletConfig:
    from k8slite.kubelet.config import KubeletConfig, KubeletTimings
    from k8slite.kubelet.eviction_thresholds import HARD, MEMORY, NODE_FS, Threshold
    from k8slite.kubelet.images.garbage import Policy
    from k8slite.kubelet.images.logins import login_sources
    from k8slite.kubelet.images.puller import docker_config_path

    spec, place, number = context.spec, context.place, context.component.number
    timings = context.timings
    return KubeletConfig(
        client=tuning.kubelet_client(context.client(f"node-{number}"), timings),
        node_name=context.component.node,
        node_ip=place.node_address(number),
        second_node_ip=place.second_node_address(number),
        external_ip=place.outer_address(number) if spec.user_namespace else "",
        root_dir=str(root),
        listen=place.kubelet(number),
        tls=context.tls("ca", f"node-{number}", require_client=False).server,  # or tokens
        authorized_users=("kube-apiserver-kubelet-client",),
        pod_cidr=pod_cidr,
        cluster_dns=(place.dns_address,) if spec.bridged and spec.proxy != "none" else (),
        node_dns=place.node_address(number),
        only_node_dns=spec.blocks_egress,  # which then knows the names behind addresses
        provider_id=f"k8slite://{spec.name}/{context.component.node}",
        # The cloud controller may label the node only after it is ready and has got pods.
        initial_labels=labels_of(spec, number),
        docker_config=docker_config_path(),
        podman_auth=login_sources(),
        pull_records=context.layout.images / "pulls",
        static_pod_path=str(root / "manifests"),
        log_files={
            "kubelet.log": context.layout.log(context.component.name),
            "kube-proxy.log": context.layout.log(f"proxy-{number}"),
        },
        device_plugins=True,
        gpu_root=Path("/") if number == 1 else None,  # no GPU may be offered twice
        # A user's disk is often nearly full, so pods are only evicted when no space is left.
        eviction=(
            *(each for each in HARD if each.signal == MEMORY),
            Threshold(NODE_FS, "1", grace_seconds=1.0),
        ),
        image_policy=Policy(high_percent=95, low_percent=90),
        timings=tuning.kubelet(KubeletTimings(), timings),
        before_start=context.hooks.before_container,
    )


def _node_network(
    context: Context, directory: Path, pod_cidr: str
) -> tuple[PodNetwork, Callable[[], Awaitable[str]] | None]:
    """Return the network of a node's pods, and a function that says why it is not ready."""
    spec = context.spec
    if spec.disable_default_cni:
        from k8slite.network.cni.installed import InstalledNetwork

        host = isolated_host_of(spec, context.layout, context.component.number)
        installed = InstalledNetwork(host, pod_cidr, directory / "cni" / "pods")
        return installed, installed.problem
    plugins = _cni_network(context, directory, pod_cidr) if spec.cni_conf else None
    network = plugins or _built_in_network(context, directory, pod_cidr)
    # Without nft, policies exist only if the user leaves them to a plugin or lets them be ignored.
    is_optional = spec.cni_conf or "NetworkPolicyEnforcement" in spec.disable_admission_plugins
    is_gated = spec.bridged and spec.proxy != "none" and (shutil.which("nft") or not is_optional)
    gated = _GatedNetwork(network, pod_cidr, context) if is_gated else network
    return gated, plugins.problem if plugins else None


def _built_in_network(context: Context, directory: Path, pod_cidr: str) -> PodNetwork:
    """The network of a node's pods: a bridge, or loopback. Raises ValueError, OSError."""
    spec = context.spec
    if spec.bridged:
        from k8slite.network.pods import BridgeNetwork

        return BridgeNetwork(pod_cidr, directory)
    from k8slite.kubelet.network import LoopbackNetwork

    return LoopbackNetwork(pod_cidr, directory, host_ports=spec.proxy != "none")


@attrs.frozen
class _GatedNetwork:
    """A pod network that connects a pod only after its network policies are in effect."""

    network: PodNetwork
    pod_cidr: str
    context: Context

    @cached_property
    def _policy_reader(self) -> ClientConfig:
        """A kubelet may not read NetworkPolicies, so this is the identity of the node's proxy."""
        return self.context.client("proxy")

    @property
    def host_ports(self) -> bool:
        return self.network.host_ports

    def link_of(self, pod_id: str) -> str:
        return self.network.link_of(pod_id)

    async def attach(self, pod_id: str, netns: str | None, pod: Obj) -> str:
        from k8slite.client.client import open_client
        from k8slite.kubelet.runtime.interface import NetworkFailure
        from k8slite.network.policy.gate import NotEnforced, wait_at_gate

        address = await self.network.attach(pod_id, netns, pod)
        try:
            async with open_client(self._policy_reader, self.context.host) as api:
                await wait_at_gate(api, pod_id, pod, addresses_of(address, self.pod_cidr))
        except NotEnforced as error:
            await self.network.detach(pod_id, netns)
            raise NetworkFailure(str(error)) from None
        return address

    async def detach(self, pod_id: str, netns: str | None) -> None:
        await self.network.detach(pod_id, netns)


def _cni_network(context: Context, directory: Path, pod_cidr: str) -> CniNetwork:
    """The network of a node's pods by the user's CNI plugins. Raises ValueError, OSError."""
    from k8slite.kubelet.runtime.local.oci.cgroups import place_of
    from k8slite.network.cni.files import load_conf
    from k8slite.network.cni.network import CniNetwork, make_room

    path, binaries = context.spec.cni_conf, context.spec.cni_bin_dir
    data = str(directory / "cni" / "addresses")
    conf = load_conf(Path(path), binaries, pod_cidr=pod_cidr, data_directory=data)
    make_room()
    root = context.layout.node(context.component.node)
    cgroup = "" if context.spec.runtime_endpoint else f"/{place_of(root)}"
    return CniNetwork(conf, binaries, directory / "cni" / "pods", cgroup)


def _netns(context: Context) -> str:
    """The path of the node's network namespace."""
    if not context.spec.bridged:
        return ""
    from k8slite.network.addresses import namespace_name
    from k8slite.network.namespaces import path_of

    cluster = context.layout.network(context.spec.name)
    return path_of(namespace_name(cluster, context.component.node))


@asynccontextmanager
async def open_fake_nodes(context: Context) -> AsyncIterator[Running]:
    """Opens all nodes of a cluster with fake runtime. They use the administrator's identity."""
    from k8slite.kubelet.config import KubeletConfig, KubeletTimings
    from k8slite.kubelet.fleet import open_fleet

    timings = context.timings
    template = KubeletConfig(
        client=context.client("admin"),
        node_name="",
        node_ip="",
        root_dir=str(context.layout.nodes),
        provider_id=f"k8slite://{context.spec.name}/",
        timings=KubeletTimings(
            node_status=60.0,
            lease=max(timings.node_lease_renew, 0.4 * timings.node_grace),
            lease_duration=timings.node_lease,
            relist=60.0,
            resync=600.0,
        ),
        before_start=context.hooks.before_container,
    )
    numbers = context.spec.node_numbers
    labels = partial(labels_of, context.spec)
    adapt = partial(configured, context.spec)
    machines = context.hooks.fake_machine
    async with open_fleet(template, context.host, numbers, labels, adapt, machines) as fleet:
        yield Running(fleet.statistics)


def _export_node_network(context: Context) -> None:
    """Tell image pulls how to reach the registries that run in the cluster."""
    from k8slite.kubelet.images.node_network import NodeNetwork

    place = context.place
    ranges = f"{place.service_cidr},{place.cluster_cidr},{place.subnet}".split(",")
    address = place.node_address(context.component.number)
    NodeNetwork(address, _netns(context), ranges if context.spec.bridged else []).export()


def _way_to_registries(context: Context) -> Way:
    """Choose how image pulls reach the host network, including a registry on localhost.

    The parent process, the zygote, is in that network.
    """
    if context.abroad is not None:
        return context.abroad.popen
    if not context.spec.bridged:
        return ()
    from k8slite.network.namespaces import command_inside

    return command_inside(f"/proc/{os.getppid()}/ns/net", [])
