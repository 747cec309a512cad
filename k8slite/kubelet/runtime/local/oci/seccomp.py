"""Seccomp filters for containers: `RuntimeDefault`, and profiles from files.

The default filter denies system calls that affect more than the container, unless one of its
capabilities allows them. It lists denied calls, whereas containerd's lists allowed ones. For calls
known when it was written, the effect is the same, and the list is shorter.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, Final

from k8slite.kubelet.runtime.interface import ConfigFailure
from raftkv.base.text_files import read_text

EPERM: Final = 1
ENOSYS: Final = 38
NAMESPACE_FLAGS: Final = 0x7E020000
"""The flags of clone(2) that create namespaces."""
FORBIDDEN: Final = {
    "": (
        "add_key keyctl request_key userfaultfd kexec_file_load kexec_load nfsservctl pivot_root "
        "ustat sysfs uselib vm86 vm86old _sysctl create_module get_kernel_syms query_module "
        "io_uring_setup io_uring_enter io_uring_register"
    ),
    "CAP_SYS_ADMIN": (
        "mount umount umount2 mount_setattr move_mount open_tree fsconfig fsmount fsopen fspick "
        "setns unshare setdomainname sethostname quotactl quotactl_fd lookup_dcookie "
        "fanotify_init"
    ),
    "CAP_BPF": "bpf",
    "CAP_PERFMON": "perf_event_open",
    "CAP_DAC_READ_SEARCH": "open_by_handle_at",
    "CAP_SYS_BOOT": "reboot",
    "CAP_SYS_MODULE": "delete_module init_module finit_module",
    "CAP_SYS_PACCT": "acct",
    "CAP_SYS_PTRACE": "kcmp pidfd_getfd process_madvise",
    "CAP_SYS_RAWIO": "iopl ioperm",
    "CAP_SYS_TIME": "settimeofday stime clock_settime clock_settime64",
    "CAP_SYS_TTY_CONFIG": "vhangup",
    "CAP_SYS_NICE": "get_mempolicy mbind set_mempolicy set_mempolicy_home_node",
    "CAP_SYSLOG": "syslog",
}
"""Denied calls by the capability that allows them; CAP_SYS_ADMIN allows some of them too."""
ALSO_ADMIN: Final = ("CAP_BPF", "CAP_PERFMON", "CAP_SYSLOG")


def usual_filter(capabilities: Iterable[str]) -> dict[str, Any]:
    """Return the default filter in OCI format, for a container with these capabilities. Pure."""
    there = set(capabilities)
    if "CAP_SYS_ADMIN" in there:
        there.update(ALSO_ADMIN)
    names = [
        name
        for capability, calls in FORBIDDEN.items()
        if capability not in there
        for name in calls.split()
    ]
    rules: list[dict[str, Any]] = [
        {"names": names, "action": "SCMP_ACT_ERRNO", "errnoRet": EPERM},
    ]
    if "CAP_SYS_ADMIN" not in there:
        # The flags of clone3 are in memory, which filters cannot read. After ENOSYS, libc uses
        # clone.
        rules.append({"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": ENOSYS})
        rules += [
            {
                "names": ["clone"],
                "action": "SCMP_ACT_ERRNO",
                "errnoRet": EPERM,
                "args": [{"index": 0, "value": flag, "valueTwo": flag, "op": "SCMP_CMP_MASKED_EQ"}],
            }
            for flag in (1 << bit for bit in range(32))
            if flag & NAMESPACE_FLAGS
        ]
    return {"defaultAction": "SCMP_ACT_ALLOW", "syscalls": rules}


def filter_of(seccomp: str, capabilities: Iterable[str]) -> dict[str, Any] | None:
    """Return the seccomp filter for a `Security.seccomp` value, or None if unconfined.

    Raises ConfigFailure if the profile is missing or invalid.
    """
    if not seccomp:
        return None
    if seccomp == "runtime":
        return usual_filter(capabilities)
    try:
        found = json.loads(read_text(seccomp))
    except OSError as error:
        raise ConfigFailure(f"cannot load seccomp profile {seccomp}: {error.strerror}") from None
    except ValueError as error:
        raise ConfigFailure(f"cannot load seccomp profile {seccomp}: {error}") from None
    if not isinstance(found, dict) or "defaultAction" not in found:
        raise ConfigFailure(f"cannot load seccomp profile {seccomp}: it has no defaultAction")
    return found
