"""Helper functions for pod specs, shared by several parts of the kubelet. Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from typing import Any

import attrs
import orjson

from k8slite.api.meta import Obj
from k8slite.api.values.cidrs import addresses_of
from k8slite.kubelet.runtime.interface import (
    ContainerState,
    ContainerStatus,
    Features,
    HostPort,
    SandboxStatus,
)

SHOWN = ("labels", "annotations")
"""What volumes of the downward API may show of a running pod."""
TERMINAL = ("Succeeded", "Failed")
MIRROR = "kubernetes.io/config.mirror"
SOURCE = "kubernetes.io/config.source"


@attrs.frozen
class Observed:
    """A pod's state in the runtime: sandboxes newest first, containers oldest first."""

    sandboxes: tuple[SandboxStatus, ...] = ()
    containers: tuple[ContainerStatus, ...] = ()

    def latest(self, name: str) -> ContainerStatus | None:
        """Return the newest container of that name."""
        return next((c for c in reversed(self.containers) if c.name == name), None)

    def before(self, status: ContainerStatus) -> ContainerStatus | None:
        """Return the container of the same name that ran before this one."""
        older = [c for c in self.containers if c.name == status.name and c.id != status.id]
        return older[-1] if older else None

    def running(self) -> list[ContainerStatus]:
        return [c for c in self.containers if c.state is ContainerState.RUNNING]

    @property
    def sandbox(self) -> SandboxStatus | None:
        """The newest sandbox, if it is ready."""
        if self.sandboxes and self.sandboxes[0].ready:
            return self.sandboxes[0]
        return None


def containers(pod: Obj) -> list[Obj]:
    found: list[Obj] = pod["spec"]["containers"]
    return found


def init_containers(pod: Obj) -> list[Obj]:
    return pod["spec"].get("initContainers") or []


def ephemeral_containers(pod: Obj) -> list[Obj]:
    """Return the containers added to a running pod for debugging."""
    return pod["spec"].get("ephemeralContainers") or []


def all_containers(pod: Obj) -> Iterator[Obj]:
    yield from init_containers(pod)
    yield from containers(pod)
    yield from ephemeral_containers(pod)


def find_container(pod: Obj, name: str) -> Obj | None:
    return next((c for c in all_containers(pod) if c["name"] == name), None)


def saved_status(pod: Obj, name: str) -> Obj:
    """Return what the pod's status says of a container; empty if nothing.

    It outlives the runtime.
    """
    status = pod.get("status") or {}
    lists = ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses")
    return next((s for each in lists for s in status.get(each) or () if s["name"] == name), {})


def saved_runs(pod: Obj, name: str) -> int:
    """Return how often a container has been started, according to the pod's status."""
    saved = saved_status(pod, name)
    has_run = saved.get("containerID") or (saved.get("state") or {}).get("terminated")
    return int(saved.get("restartCount", 0)) + bool(has_run)


def is_sidecar(container: Obj) -> bool:
    """Return whether it is a sidecar container: an init container with `restartPolicy: Always`."""
    return container.get("restartPolicy") == "Always"


def grace_seconds(pod: Obj) -> int:
    """Return the pod's grace period: `deletionGracePeriodSeconds` if set, else that of its spec."""
    asked = pod["metadata"].get("deletionGracePeriodSeconds")
    if asked is None:
        asked = pod["spec"].get("terminationGracePeriodSeconds")
    return 30 if asked is None else int(asked)


def phase(pod: Obj) -> str:
    found: str = (pod.get("status") or {}).get("phase", "Pending")
    return found


def spec_hash(container: Obj) -> str:
    """Return a hash of what requires a new container when it changes (mostly the image)."""
    fixed = {k: v for k, v in container.items() if k in ("name", "image")}
    return hashlib.sha256(orjson.dumps(fixed, option=orjson.OPT_SORT_KEYS)).hexdigest()[:16]


def host_ports(pod: Obj) -> tuple[HostPort, ...]:
    """Return the host ports of a pod with its own network."""
    if pod["spec"].get("hostNetwork"):
        return ()
    return tuple(
        HostPort(
            port["hostPort"],
            port["containerPort"],
            (port.get("protocol") or "TCP").lower(),
            port.get("hostIP") or "",
        )
        for container in all_containers(pod)
        for port in container.get("ports") or ()
        if port.get("hostPort")
    )


def unsupported(pod: Obj, features: Features, *, binds_ports: bool) -> list[str]:
    """Return the requested features that have no effect, as texts for events.

    See `PodNetwork.host_ports` for `binds_ports`.
    """
    found = []
    if pod["spec"].get("shareProcessNamespace") and not features.shared_processes:
        found.append("shareProcessNamespace: each container has its own process namespace")
    if pod["spec"].get("hostUsers") is False and features.real_processes and not features.mounts:
        found.append("hostUsers: the pod's users are those of its node, not of a namespace")
    if features.real_processes and not features.mounts:
        found += [f"{field}: {why}" for field, why in _of_the_machine(pod["spec"])]
    if not binds_ports:
        found += [f"hostPort {port.host_port} is not bound" for port in host_ports(pod)]
    return found


def _of_the_machine(spec: Obj) -> list[tuple[str, str]]:
    """Return the requested features that have no effect in runtimes that use the host's files and
    kernel settings, with the reason.
    """
    names = "names are resolved as the machine does"
    found = [(field, names) for field in ("hostAliases", "dnsConfig") if spec.get(field)]
    if spec.get("dnsPolicy") == "None" and not spec.get("dnsConfig"):
        found.append(("dnsPolicy", names))
    if name := spec.get("runtimeClassName"):
        why = f"the pod runs as plain processes, without the handler of RuntimeClass {name}"
        found.append(("runtimeClassName", why))
    if spec.get("setHostnameAsFQDN") or spec.get("hostnameOverride"):
        found.append(("hostname", "programs see the machine's, and the pod's in $HOSTNAME"))
    if (spec.get("securityContext") or {}).get("sysctls"):
        found.append(("sysctls", "the machine's settings stay as they are"))
    claims = (volume.get("persistentVolumeClaim") or {} for volume in spec.get("volumes") or ())
    if any(claim.get("readOnly") for claim in claims):
        found.append(("readOnly", "plain processes can write to every claim"))
    return found


def is_mirror(pod: Obj) -> bool:
    """Return whether it is the mirror pod of a static pod."""
    return MIRROR in (pod["metadata"].get("annotations") or {})


def is_static(pod: Obj) -> bool:
    """Return whether the pod is from a manifest on its node."""
    notes = pod["metadata"].get("annotations") or {}
    return notes.get(SOURCE, "api") != "api" and not is_mirror(pod)


def full_name(pod: Obj) -> str:
    """Format a pod as `NAME_NAMESPACE(UID)`, as in the upstream kubelet's messages."""
    meta = pod["metadata"]
    return f"{meta['name']}_{meta['namespace']}({meta['uid']})"


def named_port(container: Obj, port: Any, protocol: str = "TCP") -> int | None:
    """Return the number of a port given by number or name, or None if no such port is declared."""
    if isinstance(port, int):
        return port
    if str(port).isdigit():
        return int(port)
    declared: Sequence[Obj] = container.get("ports") or ()
    for entry in declared:
        if entry.get("name") == port and entry.get("protocol", "TCP") == protocol:
            return int(entry["containerPort"])
    return None


def deletion(pod: Obj) -> tuple[str | None, int | None]:
    """Return the pod's deletionTimestamp and deletionGracePeriodSeconds."""
    meta = pod["metadata"]
    return meta.get("deletionTimestamp"), meta.get("deletionGracePeriodSeconds")


def pod_addresses(pod: Obj, sandbox_ip: str, node_ips: Sequence[str], pod_cidr: str) -> list[str]:
    """Return a pod's address in each IP family, for its status, the downward API and its
    /etc/hosts.
    """
    if pod["spec"].get("hostNetwork"):
        return [*node_ips]
    return addresses_of(sandbox_ip, pod_cidr) if sandbox_ip else []
