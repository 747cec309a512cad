"""Lets a kube-apiserver reach pods whose addresses a network add-on has chosen.

Add-ons such as Calico and Weave Net ignore the nodes' pod ranges, and the API server is on no node
of their overlay. So it gets a route to each pod, through that pod's node.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from functools import partial
from typing import Final

import trio

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.informer import open_informer
from k8slite.kubelet.pods import TERMINAL, phase
from k8slite.network.netlink import Rtnl
from raftkv.base.host import Host
from raftkv.base.linux.netns import NetnsThread

log = logging.getLogger(__name__)

RETRY_SECONDS: Final = 5.0


def routes_to(pods: Iterable[Obj]) -> dict[str, str]:
    """Return the address of the node behind each pod's address."""
    routes = {}
    for pod in pods:
        status = pod.get("status") or {}
        has_address = status.get("podIP") and status.get("hostIP") and phase(pod) not in TERMINAL
        if has_address and not pod["spec"].get("hostNetwork"):
            routes[f"{status['podIP']}/32"] = status["hostIP"]
    return routes


def _change_routes(before: dict[str, str], wanted: dict[str, str]) -> None:
    with Rtnl() as rtnl:
        for destination, gateway in wanted.items() - before.items():
            rtnl.set_route(destination, gateway=gateway)
        for destination in before.keys() - wanted.keys():
            rtnl.delete_route(destination)


async def keep_pod_routes(client: Client, host: Host, inside: NetnsThread) -> None:
    """Keep the routes up to date in the network namespace of `inside`."""
    written: dict[str, str] = {}
    changed = trio.Event()
    async with open_informer(client, PODS, host) as pods:
        pods.add_handler(lambda old, new: changed.set())
        while True:
            await changed.wait()
            changed = trio.Event()
            wanted = routes_to(pods.list())
            try:
                if wanted != written:
                    inside.call(partial(_change_routes, written, wanted))
                written = wanted
            except OSError as error:
                log.warning("cannot route to pods: %s", error)
                await trio.sleep(RETRY_SECONDS)
                changed.set()
