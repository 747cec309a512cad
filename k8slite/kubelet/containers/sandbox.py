"""The configuration of a pod's sandbox."""

from __future__ import annotations

from k8slite.api.kinds import RUNTIME_CLASSES
from k8slite.api.meta import Obj
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.containers.resources import memory_of, resources_of
from k8slite.kubelet.context import Context
from k8slite.kubelet.inputs.dns import kernel_hostname, parse_resolv_conf, resolv_conf
from k8slite.kubelet.pods import grace_seconds, host_ports
from k8slite.kubelet.runtime.interface import ConfigFailure, Resources, SandboxConfig
from raftkv.base.text_files import read_host_file


async def sandbox_config(context: Context, pod: Obj, attempt: int) -> SandboxConfig:
    """Build a pod's sandbox configuration. Raises ConfigFailure, ApiError or ClientError."""
    meta, spec, config = pod["metadata"], pod["spec"], context.config
    features = context.runtime.features
    handler = await _handler(context, pod)
    own_users = spec.get("hostUsers") is False
    if own_users and features.mounts and not features.own_users:
        # Without a user namespace the pod's root would be the node's.
        raise ConfigFailure(f'runtime handler "{handler}" does not support user namespaces')
    pid_namespace = _node_pid_namespace(context) if spec.get("hostPID") else ""
    resolver = resolv_conf_of(config, pod) if context.on_disk else ""
    servers, searches, options = parse_resolv_conf(resolver)
    return SandboxConfig(
        pod_uid=meta["uid"],
        namespace=meta["namespace"],
        name=meta["name"],
        attempt=attempt,
        hostname=kernel_hostname(pod, config.node_name, config.cluster_domain),
        host_network=bool(spec.get("hostNetwork")),
        host_pid=bool(spec.get("hostPID")),
        host_ipc=bool(spec.get("hostIPC")),
        share_process_namespace=bool(spec.get("shareProcessNamespace")),
        labels=dict(meta.get("labels") or {}),
        annotations=dict(meta.get("annotations") or {}),
        grace_seconds=grace_seconds(pod),
        sysctls=tuple(
            (entry["name"], entry["value"])
            for entry in (spec.get("securityContext") or {}).get("sysctls") or ()
        ),
        ports=host_ports(pod),
        handler=handler,
        resources=_resources(context, pod),
        own_users=own_users and features.own_users,
        node_pid_namespace=pid_namespace,
        dns={"servers": servers, "searches": searches, "options": options},
    )


def resolv_conf_of(config: KubeletConfig, pod: Obj) -> str:
    """Generate the resolv.conf of a pod on this node."""
    return resolv_conf(
        pod,
        cluster_dns=config.cluster_dns,
        cluster_domain=config.cluster_domain,
        machine=read_host_file(config.host.resolve("/etc/resolv.conf")),
        is_for_node=config.host.has_own_resolver(),
        node_dns=config.node_dns,
        only_node_dns=config.only_node_dns,
    )


def _node_pid_namespace(context: Context) -> str:
    try:
        return context.config.host.pid_namespace()
    except OSError as error:
        raise ConfigFailure(str(error)) from None


async def _handler(context: Context, pod: Obj) -> str:
    """Return the handler of the pod's RuntimeClass, or "" for the default."""
    name = pod["spec"].get("runtimeClassName")
    if not name:
        return ""
    handler: str = (await context.api.get(RUNTIME_CLASSES, name))["handler"]
    return handler


def _resources(context: Context, pod: Obj) -> Resources:
    """Return the pod-level limits, if there are any."""
    given = pod["spec"].get("resources") or {}
    if not given.get("limits"):
        return Resources()
    total = memory_of(context.machine.capacity)
    return resources_of(pod, {"resources": given}, pids_max=0, memory_total=total)
