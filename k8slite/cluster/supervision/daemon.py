"""The main function of the supervisor, which has the arguments DIRECTORY UP LOCK API BLOCK.

The last four arguments are descriptors from `launch.py`: the socket to the waiting `up`, the
cluster's lock, the API servers' listening socket, and the socket that reserves the port block.

It first starts what takes long: the zygote, which imports modules, and the child process that
creates certificates. Only then does it import an event loop. It never imports modules that only
components need, since it runs all the time and its memory counts.
"""

from __future__ import annotations

import logging
import os
import signal
import socket
from pathlib import Path
from typing import TYPE_CHECKING

from k8slite.cluster.control_socket import running_code
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.identity.certificates import begin_certificates
from k8slite.cluster.processes.launch import Progress, ZygoteMain, start_zygote
from k8slite.cluster.processes.logs import open_log
from k8slite.cluster.processes.proc_self import set_title
from k8slite.cluster.state.layout import Layout, NoSuchCluster
from k8slite.cluster.state.lock import Lock
from k8slite.cluster.supervision.reporter import Reporter
from raftkv.base.linux.syscalls import PR_SET_NAME, libc

if TYPE_CHECKING:
    from k8slite.cluster.supervision.operations import Extension


log = logging.getLogger(__name__)


def main(arguments: list[str], extension: Extension, zygote_main: ZygoteMain | None = None) -> int:
    """Run the supervisor. Returns the exit code.

    A process that has already imported the zygote's code passes `zygote_main`, to have it forked.
    """
    libc.prctl(PR_SET_NAME, b"k8slite", 0, 0, 0)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    layout = Layout(Path(arguments[0]))
    up, lock, api, block = map(int, arguments[1:])
    reporter = Reporter(socket.socket(fileno=up))
    for fd in (up, api, block):
        os.set_inheritable(fd, False)
    Lock(lock)  # never closed: held until this process ends
    open_log("supervisor", layout.log("supervisor"))
    try:
        spec, place = layout.read()
        set_title("supervisor", spec.name)
        running_code.record(layout)
        reporter.step("certificates")
        zygote = start_zygote(layout, spec, zygote_main)
        certificates = begin_certificates(
            layout, spec, place, distribution_of(spec).make_credentials
        )
    except (NoSuchCluster, OSError) as error:
        log.error("start failed: %s", error)
        reporter.tell(Progress(error=str(error)))
        return 1
    from k8slite.cluster.supervision.lifecycle import live

    listener = socket.socket(fileno=api)
    return live(layout, spec, place, zygote, certificates, listener, reporter, extension)
