"""Chooses the pod runtime and the proxy mode that this host and user support.

Root runs nodes directly on the host. A non-root user runs them in a user namespace if possible;
otherwise no pod runs. A pod is a plain process only if the user names that runtime.
"""

from __future__ import annotations

import functools
import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from k8slite.cluster.host import requirements, user_namespace
from k8slite.cluster.host.environment import add_system_directories
from k8slite.cluster.settings.spec import BRIDGED

PROXIES: Final = {"oci": "iptables", "cri": "iptables", "process": "userspace", "none": "userspace"}
WORKLOADS: Final = ("Pod", "Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job")
AS_PROCESSES: Final = "runs pods as plain processes, which can read and delete your files"

ONLY_ROOT: Final = (
    "containers can run as root only: for other users install uidmap, and add ranges for yourself "
    "to /etc/subuid and /etc/subgid"
)


class Choice(NamedTuple):
    """Runtime, proxy, and a notice for the user if something is missing without root."""

    runtime: str
    proxy: str
    notice: str = ""
    user_namespace: bool = False


class UnsupportedOption(Exception):
    """An explicitly requested option is not possible; the message is for the user."""


def choose(runtime: str, proxy: str, directory: Path) -> Choice:
    """Resolve an "auto" runtime or proxy mode, for a cluster stored in `directory`.

    Without containers, "auto" becomes "none". Raises UnsupportedOption if `oci` is requested and
    not possible here. Other explicit options are not checked.
    """
    add_system_directories()
    notice = ""
    rootless = os.geteuid() != 0
    if runtime == "auto" and proxy == "userspace":
        raise UnsupportedOption(f"--proxy userspace needs --runtime process, which {AS_PROCESSES}")
    if runtime in ("auto", "oci"):
        missing = why_no_containers(directory)
        if missing and runtime == "oci":
            raise UnsupportedOption(f"--runtime oci is not available here: {missing}")
        if missing and proxy in BRIDGED:
            raise UnsupportedOption(f"--proxy {proxy} needs containers: {missing}")
        runtime = "none" if missing else "oci"
        if missing:
            notice = explain_no_pods(missing, "--runtime process")
        elif rootless:
            notice = _rootless_notice()
        else:
            notice = "; ".join(filter(None, (_limits_notice(), _egress_notice())))
    if proxy == "auto":
        proxy = PROXIES.get(runtime, "none")
    return Choice(runtime, proxy, notice, rootless and runtime == "oci")


def _limits_notice() -> str:
    problem = requirements.limits_problem()
    return f"pods run without resource limits: {problem}" if problem else ""


def _egress_notice() -> str:
    """The notice that pods cannot reach other machines, and why; "" if they can."""
    from k8slite.network.egress import egress_unavailable_reason

    closed = egress_unavailable_reason()
    return closed and f"pods cannot reach other machines ({closed})"


def _rootless_notice() -> str:
    """Describe the limitations of a rootless cluster on this host."""
    words = "rootless mode: nodes and containers run in a user namespace"
    if requirements.limits_problem():
        words += ", without resource limits (see `k8slite doctor`)"
    if no_egress := _egress_notice():
        words += f", and {no_egress}"
    if user_namespace.has_other_ids():
        return words
    return f"{words}; {ONLY_ROOT}"


def why_no_user(manifest: Mapping[str, Any]) -> str:
    """Explain why a rootless cluster cannot honor a manifest's `runAsUser`, or return ""."""
    spec = manifest.get("spec") if manifest.get("kind") in WORKLOADS else None
    try:
        pod = spec["template"]["spec"] if spec and "template" in spec else spec or {}
        containers = (*(pod.get("initContainers") or ()), *(pod.get("containers") or ()))
        of_pod = (pod.get("securityContext") or {}).get("runAsUser")
        users = [(c.get("securityContext") or {}).get("runAsUser", of_pod) for c in containers]
    except (AttributeError, KeyError, TypeError):
        return ""  # the API says what is wrong with it
    user = next(filter(None, users), None)
    if not user or user_namespace.has_other_ids():
        return ""
    return f"a {manifest['kind']} has runAsUser {user}, but {ONLY_ROOT}"


def why_no_ipvs(scheduler: str) -> str:
    """Explain why the IPVS proxy mode is unavailable, or return ""."""
    if os.geteuid() != 0:
        return "not root"
    from k8slite.network import namespaces
    from k8slite.proxy.modes.ipvs.writer import why_unusable

    name = f"k8slite.probe.{os.getpid()}"
    try:
        path = namespaces.create(name)
        try:
            return why_unusable(scheduler, functools.partial(namespaces.inside, path))
        finally:
            namespaces.delete(name)
    except OSError as error:
        return f"network namespaces cannot be created ({os.strerror(error.errno or 0)})"


def why_no_cri(endpoint: str) -> str:
    """Explain why this CRI socket (if empty, our own containerd) is unusable, or return ""."""
    if os.geteuid() != 0:
        return "not root"
    path = endpoint.removeprefix("unix://")
    if endpoint and not os.path.exists(path):
        return f"there is no socket {path}"
    needed = ("iptables-restore",) if endpoint else ("containerd", "runc", "iptables-restore")
    missing = [name for name in needed if not shutil.which(name)]
    return f"not installed: {', '.join(missing)}" if missing else ""


def why_no_containers(directory: Path) -> str:
    """Explain why this host cannot run pods as containers, or return "" if it can."""
    return str(requirements.container_problem(directory) or "")


def explain_no_pods(missing: str, process_option: str) -> str:
    """Tell the user why a cluster with the runtime "none" runs no pods, and how to get them.

    `missing` is the result of `why_no_containers`. `process_option` is how the user's command asks
    for the process runtime.
    """
    if not missing:
        return "pods will not run in a cluster with the runtime none: create one with --runtime oci"
    return (
        f"pods will not run, because this machine cannot run containers: {missing}. Fix that "
        f"(see `k8slite doctor`) and use a new cluster. If you trust the manifests, "
        f"{process_option} {AS_PROCESSES}"
    )


def why_no_pods(directory: Path, process_option: str = "--runtime process") -> str:
    """Examine the machine, and return `explain_no_pods` for a cluster in this directory."""
    add_system_directories()
    return explain_no_pods(why_no_containers(directory), process_option)


def what_containers_lack(runtime: str, directory: Path) -> str:
    """Return a sentence to append to an error if the host cannot run containers, else ""."""
    add_system_directories()
    missing = runtime in ("process", "none") and why_no_containers(directory)
    return f". Containers are unavailable: {missing}" if missing else ""
