"""Asks systemd for a cgroup in which an ordinary user's pods can have limits, and about logouts.

Only the zygote moves into that scope, which ends with the user's manager. The supervisor stays in
its login session, and thereby keeps the manager running. So limits never shorten a cluster's life.
"""

from __future__ import annotations

import os
import pwd
import re
import subprocess
from pathlib import Path
from typing import Final

from k8slite.kubelet.runtime.local.oci.delegated import (
    BASE,
    CONTROLLERS,
    SYSTEMCTL_SECONDS,
    own_group,
)
from k8slite.text_files import read_host_file

IN_SCOPE: Final = ("systemd-run", "--user", "--scope", "--quiet", "--collect", "-pDelegate=yes")
LINGERING: Final = Path("/var/lib/systemd/linger")
LOGIND: Final = (
    "org.freedesktop.login1",
    "/org/freedesktop/login1",
    "org.freedesktop.login1.Manager",
)
DELEGATE_CONTROLLERS: Final = (
    "sudo mkdir -p /etc/systemd/system/user@.service.d && "
    "printf '[Service]\\nDelegate=cpu memory pids\\n' | "
    "sudo tee /etc/systemd/system/user@.service.d/delegate.conf && sudo reboot"
)


def why_no_scope() -> tuple[str, str] | None:
    """Why `IN_SCOPE` gives this user no limits, and the remedy; None if it does."""
    if not (BASE / "cgroup.controllers").exists():
        fix = "run as root, or boot with systemd.unified_cgroup_hierarchy=1"
        return "cgroups of version 1 cannot be delegated", fix
    if not (BASE / "user.slice").is_dir():
        return "there is no systemd to delegate a cgroup", "run as root"
    uid = os.geteuid()
    own_slice = f"user.slice/user-{uid}.slice/"
    manager = BASE / own_slice / f"user@{uid}.service"
    if not (manager.is_dir() and (own_group().startswith(own_slice) or _lingers(uid))):
        return "you have no login session of systemd", f"sudo {_enable_linger(uid)}"
    offered = read_host_file(manager / "cgroup.controllers").split()
    if lacking := [each for each in CONTROLLERS if each not in offered]:
        return f"systemd does not delegate {' and '.join(lacking)} to users", DELEGATE_CONTROLLERS
    if _output(*IN_SCOPE, "true") is None:
        return "`systemd-run --user --scope` fails", f"export XDG_RUNTIME_DIR=/run/user/{uid}"
    return None


def logout_warning() -> str:
    """What to tell the user if a cluster that is detached now will end at logout; else ""."""
    found = re.match(r"user\.slice/user-(\d+)\.slice/(user@|session-)", own_group())
    if found is None:
        return ""
    uid, is_session = int(found[1]), found[2] == "session-"
    steps = [] if _lingers(uid) else [f"run `{_enable_linger(uid)}`"]
    if is_session:
        if not _is_killed_at_logout(_name_of(uid)):
            return ""
        steps.append("put `systemd-run --user --scope` before the command that starts it")
    if not steps:
        return ""
    remedy = " and ".join(steps)
    return f"systemd stops this cluster at logout, and its data stays. To keep it running, {remedy}"


def _is_killed_at_logout(user: str) -> bool:
    names = ("KillUserProcesses", "KillOnlyUsers", "KillExcludeUsers")
    lines = (_output("busctl", "get-property", *LOGIND, *names) or "").splitlines()
    if len(lines) != len(names):
        return False
    only, excluded = (re.findall(r'"(.*?)"', line) for line in lines[1:])
    if user in (excluded or ["root"]):
        return False
    return user in only if only else lines[0] == "b true"


def _lingers(uid: int) -> bool:
    return os.path.exists(LINGERING / _name_of(uid))


def _enable_linger(uid: int) -> str:
    return f"loginctl enable-linger {_name_of(uid)}"


def _name_of(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


def _output(*command: str) -> str | None:
    """What a command prints; None if it is not installed or fails."""
    try:
        done = subprocess.run(command, capture_output=True, timeout=SYSTEMCTL_SECONDS, check=True)
    except (OSError, subprocess.SubprocessError):
        return None
    return done.stdout.decode(errors="replace")
