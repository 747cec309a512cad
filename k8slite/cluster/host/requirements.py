"""Checks the host's requirements for a cluster, and suggests a command to fix each problem.

`up` acts on the first problem; `doctor.py` lists them all.

Features are tried rather than inferred from versions. Settings are read only to explain a failure.
"""

from __future__ import annotations

import errno
import os
import shutil
from pathlib import Path
from typing import Final

from k8slite.cluster.host import file_systems, systemd, user_namespace
from k8slite.cluster.host.problem import AppArmorProblem, Problem
from k8slite.cluster.host.user_namespace import KernelFeature
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout, NoSuchCluster
from k8slite.kubelet.runtime.local.oci.delegated import delegated_group, is_containers_root
from k8slite.network import firewall, namespaces
from raftkv.base.text_files import read_host_file

SYSCTLS: Final = Path("/proc/sys")
CGROUPS: Final = Path("/sys/fs/cgroup")
APPARMOR: Final = "kernel.apparmor_restrict_unprivileged_userns"
RESTRICTIONS: Final = (
    ("user.max_user_namespaces", "0", "15000", "user namespaces are disabled"),
    ("kernel.unprivileged_userns_clone", "0", "1", "user namespaces are for root only"),
    (APPARMOR, "1", "0", "AppArmor denies user namespaces"),
)  # fmt: skip
"""Settings that forbid user namespaces: name, the forbidding and the allowing value, and effect."""
INSTALLERS: Final = {
    "apt-get": "apt-get install",
    "dnf": "dnf install",
    "zypper": "zypper install",
    "pacman": "pacman -S",
}
OTHER_DIRECTORY: Final = "export K8SLITE_HOME=DIR (or up --dir DIR), with DIR on ext4, xfs or tmpfs"
REJECTED_ERRNOS: Final = (errno.ECONNREFUSED, errno.EHOSTUNREACH)
"""How a connection fails when a firewall rejects it. A dropped connection times out instead."""
PRIVILEGED: Final = "if this is a container, start it with --privileged"


def install_command(package: str) -> str:
    """The command that installs a package with this machine's package manager."""
    found = (command for program, command in INSTALLERS.items() if shutil.which(program))
    return f"sudo {next(found, INSTALLERS['apt-get'])} {package}"


def why_no_start(layout: Layout, new: ClusterSpec | None) -> str:
    """Explain why `new` (or the existing cluster, if None) cannot start; "" if it can.

    The runtime of a new cluster was checked when it was chosen. That of an existing one is checked
    again, since a reboot resets sysctls and packages get removed.
    """
    try:
        spec = new or layout.read()[0]
    except NoSuchCluster:
        return ""  # the start reports it
    if why := file_systems.why_full(layout.root):
        return why
    problem = loopback_problem()
    if new is not None and spec.node_numbers and spec.runs_pods:
        problem = problem or directory_problem(layout.root, programs=True)
        if spec.runtime == "cri" and not spec.runtime_endpoint:
            problem = problem or kernel_problem(layout.root)
    elif new is not None:
        problem = problem or directory_problem(layout.root, programs=False)
    elif spec.runtime == "oci" and spec.node_numbers:
        problem = problem or container_problem(layout.root)
    return str(problem or "")


def loopback_problem() -> Problem | None:
    """The problem if the components cannot connect to each other; else None."""
    error = firewall.loopback_error()
    if error is None:
        return None
    blocked = isinstance(error, TimeoutError) or error.errno in REJECTED_ERRNOS
    fix = firewall.command_to_admit("lo") if blocked else "sudo ip link set lo up"
    cause = "this machine's firewall blocks them" if blocked else "the interface lo is down"
    return Problem(f"connections to 127.0.0.1 fail ({error.strerror or error}): {cause}", fix)


def directory_problem(directory: Path, *, programs: bool) -> Problem | None:
    """Check that a directory can hold a cluster and, with `programs`, run pod executables."""
    there = file_systems.nearest_directory(directory)
    if why := file_systems.why_full(there):
        return Problem(why)
    if why := file_systems.why_unusable(there):
        kind = file_systems.file_system_of(there)
        return Problem(f"{why} in {there}, which is on {kind}", OTHER_DIRECTORY)
    if programs and file_systems.is_noexec(there):
        what = f"{there} is mounted noexec, so programs in images and volumes cannot run"
        return Problem(what, f"{OTHER_DIRECTORY} without noexec")
    return None


def container_problem(directory: Path) -> Problem | None:
    """Find a problem, if any, that rules out containers or node network namespaces."""
    runtime = runtime_problem()
    iptables = iptables_problem()
    if runtime and iptables:
        return Problem(f"{runtime.what}, nor iptables", install_command("runc iptables"))
    return runtime or iptables or kernel_problem(directory)


def runtime_problem() -> Problem | None:
    if shutil.which("runc") or shutil.which("crun"):
        return None
    return Problem("no OCI runtime is installed (crun or runc)", install_command("runc"))


def iptables_problem() -> Problem | None:
    if shutil.which("iptables-restore"):
        return None
    return Problem("iptables is not installed", install_command("iptables"))


def kernel_problem(directory: Path) -> Problem | None:
    """The problem if this user may not create the namespaces and mounts of nodes and containers."""
    if os.geteuid() == 0:
        if is_containers_root():
            # This divides the container's cgroup. The trial below could not, since it has a PID
            # namespace of its own, in which the container's processes have no ids.
            limits_problem()
        if why := _why_no_namespaces() or _why_no_cgroups():
            return Problem(why, PRIVILEGED)
    failure = user_namespace.probe_containers(directory)
    if failure is None:
        return None
    if why := file_systems.why_full(directory):
        return Problem(why)
    if failure.feature is KernelFeature.OVERLAYFS:
        return Problem(failure.message, f"{OTHER_DIRECTORY}; in a container, on a volume")
    if os.geteuid() == 0:
        return Problem(failure.message, PRIVILEGED)
    if failure.feature in (KernelFeature.NAMESPACES, KernelFeature.PROCFS):
        return _restriction() or Problem(failure.message, f"run as root; {PRIVILEGED}")
    return Problem(failure.message)


def limits_problem() -> Problem | None:
    """The problem if the containers of a new cluster would have no CPU and memory limits."""
    if os.geteuid() == 0:
        from k8slite.kubelet.runtime.local.oci import cgroups

        group = cgroups.place_of(f"/trial-{os.getpid()}")
        why = cgroups.why_no_limits(group)
        cgroups.remove_groups(group)
        return Problem(why) if why else None
    if delegated_group():
        return None
    return systemd.why_no_scope()


def _restriction() -> Problem | None:
    """Find the setting that forbids user namespaces, if any.

    Ubuntu's restriction allows creating one, but makes operations inside it fail.
    """
    for name, forbidding, allowing, effect in RESTRICTIONS:
        if read_host_file(SYSCTLS / name.replace(".", "/")).strip() == forbidding:
            fix = f"sudo sysctl -w {name}={allowing}"
            kind = AppArmorProblem if name == APPARMOR else Problem
            return kind(f"{effect} on this machine ({name} is {forbidding})", fix)
    return None


def _why_no_namespaces() -> str:
    """Why root cannot create network namespaces, as in a restricted container; "" if it can."""
    name = f"k8slite.probe.{os.getpid()}"
    try:
        namespaces.create(name)
    except OSError as error:
        return f"network namespaces cannot be created ({os.strerror(error.errno or 0)})"
    namespaces.delete(name)
    return ""


def _why_no_cgroups() -> str:
    """Explain why root cannot create cgroups, under cgroup v1 or v2; "" if it can."""
    if any(os.access(path, os.W_OK) for path in (CGROUPS / "cgroup.procs", CGROUPS / "memory")):
        return ""
    if not user_namespace.is_machines_root():
        return ""  # its containers do without cgroups
    return f"{CGROUPS} is read-only or not mounted"
