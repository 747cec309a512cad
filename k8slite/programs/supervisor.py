"""The supervisor of a cluster, with the fault injector. `cluster/launcher/start.py` starts it."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from raftkv.base.python import collect_less_often

if TYPE_CHECKING:
    from k8slite.cluster.control_socket.messages import Json
    from k8slite.cluster.processes.launch import ZygoteMain
    from k8slite.cluster.supervision.supervisor import Supervisor


async def _answer_on_faults(supervisor: Supervisor, request: Json) -> object:
    """Handle a fault request, importing the injector lazily to keep cluster startup fast."""
    from k8slite.lab.injection.processes.injector import FaultInjector
    from k8slite.lab.injection.processes.requests import Requests

    if not isinstance(supervisor.faults, FaultInjector):
        supervisor.faults = FaultInjector(supervisor, supervisor.nursery)
    return await Requests(supervisor, supervisor.faults).handle(request)


def main(arguments: list[str], zygote_main: ZygoteMain | None = None) -> int:
    collect_less_often()
    from k8slite.cluster.supervision import daemon

    return daemon.main(arguments, _answer_on_faults, zygote_main)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
