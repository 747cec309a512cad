"""Explains the shutdown of a server that is not its container's process 1. Pure."""

from __future__ import annotations

from typing import Final

from k8slite.lab.checkers.diagnosis.causes import ServiceCause
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.service_records import ServerStopped

SHELLS: Final = ("sh", "ash", "bash", "dash", "ksh", "zsh")
USE_EXEC: Final = "start the server with `exec`, because a shell does not forward SIGTERM"


def blame_launcher(name: str, stopped: ServerStopped | None, *, is_early: bool) -> Diagnosis | None:
    """Say how a launcher got the server of the pod `name` killed, if the kubelet saw that.

    `is_early`: the container exited before the end of its grace period.
    """
    if stopped is None or not (stopped.traced and stopped.killed):
        return None
    server = f"the server of {name} ({stopped.server})"
    first, *between = stopped.launchers.split(" > ")
    if not stopped.signalled:
        path = f"process 1 ({first})" + "".join(f" and {launcher}" for launcher in between)
        end = "when process 1 exited" if is_early else "at the end of its grace period"
        text = f"{server} runs below {path}, never got SIGTERM, and was killed {end}"
        return Diagnosis(ServiceCause.MISSED_SIGTERM, text, _bypass(stopped))
    if is_early:
        text = f"{server} was killed during its shutdown, because process 1 ({first}) exited first"
        fix = f"make {first} wait for the server, or {_bypass(stopped)}"
        return Diagnosis(ServiceCause.LAUNCHER_EXITED_FIRST, text, fix)
    return None


def untraced_hint(stopped: ServerStopped | None) -> str:
    """Return what to add to a fix if the server had a launcher, but could not be traced."""
    if stopped is None or stopped.traced or not stopped.launchers:
        return ""
    first = stopped.launchers.partition(" > ")[0]
    return f"; also check that process 1 ({first}) forwards SIGTERM, and waits for the server"


def _bypass(stopped: ServerStopped) -> str:
    launchers = stopped.launchers.split(" > ")
    if all(name in SHELLS or name.endswith(".sh") for name in launchers):
        return "start the server with `exec` in the shell script, so that it becomes process 1"
    return (
        f"make {stopped.server} process 1: start it directly as the container's command, "
        "or with `exec` at the end of a script"
    )
