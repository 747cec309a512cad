"""Gets a delegated cgroup from systemd for rootless resource limits, and warns about logout.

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

from k8slite.cluster.host.problem import Problem
from k8slite.kubelet.runtime.local.oci.delegated import (
    BASE,
    CONTROLLERS,
    SYSTEMCTL_SECONDS,
    delegated_group,
    own_group,
)
from raftkv.base.text_files import read_host_file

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
    "sudo tee /etc/systemd/system/user@.service.d/k8slite-delegate.conf && "
    "sudo systemctl daemon-reload"
)
"""systemd merges the Delegate= lists of all drop-ins, so other tools keep their controllers."""
DESKTOP_SCOPES: Final = ("app-gnome-", "app-flatpak-")
"""Prefixes of the scopes that GNOME stops together with the graphical session."""


def scope_command() -> tuple[str, ...]:
    """Return the prefix that runs a command in a scope, if that is both needed and possible."""
    return () if delegated_group() or why_no_scope() else IN_SCOPE


def why_no_scope() -> Problem | None:
    """Why `IN_SCOPE` gives this user no limits, and the remedy; None if it does."""
    if not (BASE / "cgroup.controllers").exists():
        fix = "run as root, or boot with systemd.unified_cgroup_hierarchy=1"
        return Problem("cgroup v1 cannot be delegated to a non-root user", fix)
    if not (BASE / "user.slice").is_dir():
        return Problem("there is no systemd to delegate a cgroup", "run as root")
    uid = os.geteuid()
    own_slice = f"user.slice/user-{uid}.slice/"
    manager = BASE / own_slice / f"user@{uid}.service"
    if not (manager.is_dir() and (own_group().startswith(own_slice) or _lingers(uid))):
        return Problem("you have no systemd login session", f"sudo {_enable_linger(uid)}")
    offered = read_host_file(manager / "cgroup.controllers").split()
    if lacking := [each for each in CONTROLLERS if each not in offered]:
        what = f"systemd does not delegate {' and '.join(lacking)} to users"
        return Problem(
            f"{what}; apply the fix, then log out and log in again", DELEGATE_CONTROLLERS
        )
    if _output(*IN_SCOPE, "true") is None:
        return Problem(
            "`systemd-run --user --scope` fails", f"export XDG_RUNTIME_DIR=/run/user/{uid}"
        )
    return None


def logout_warning() -> str:
    """Return a warning if systemd would kill a detached cluster at logout, or else ""."""
    found = re.match(r"user\.slice/user-(\d+)\.slice/(user@|session-)", own_group())
    if found is None:
        return ""
    uid = int(found[1])
    is_session = found[2] == "session-"
    steps = [] if _lingers(uid) else [f"run `{_enable_linger(uid)}`"]
    if is_session and not _is_killed_at_logout(_name_of(uid)):
        return ""
    if is_session or _is_part_of_desktop(own_group()):
        steps.append("put `systemd-run --user --scope` before the command that starts it")
    if not steps:
        return ""
    remedy = " and ".join(steps)
    return f"systemd stops this cluster at logout (its data is kept). To keep it running, {remedy}"


def _is_part_of_desktop(cgroup: str) -> bool:
    """Return whether the cgroup's unit stops with the graphical session, even with lingering."""
    below_manager = cgroup.split("/")[3:]
    unit = next((each for each in below_manager if each.endswith((".scope", ".service"))), None)
    if unit is None:
        return False
    # Under sudo the user's manager is out of reach, so the name has to be enough.
    if unit.startswith(DESKTOP_SCOPES):
        return True
    shown = _output("systemctl", "--user", "show", "--property=PartOf,BindsTo", "--", unit)
    return "graphical-session.target" in re.split(r"[=\s]", shown or "")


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
    """Run a command and return its output, or None if it is not installed or fails."""
    try:
        done = subprocess.run(command, capture_output=True, timeout=SYSTEMCTL_SECONDS, check=True)
    except (OSError, subprocess.SubprocessError):
        return None
    return done.stdout.decode(errors="replace")
