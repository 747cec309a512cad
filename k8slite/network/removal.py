"""Removes the switch and the nodes of a cluster's network, which it finds by their names.

The contents of a namespace disappear with it. So this needs no record of what was created, and
works after a crash. Each process that deletes a cluster imports it, so it does without pyroute2.

All functions are synchronous. Removing a link takes about 20 ms.
"""

from __future__ import annotations

import errno
import logging
import socket
from typing import Final

from k8slite.network import namespaces, raw_netlink
from k8slite.network.addresses import SWITCH, host_interface, namespace_name
from k8slite.network.egress import close_egress

log = logging.getLogger(__name__)

RTM_DELLINK: Final = 17
IFLA_IFNAME: Final = 3
ANY_LINK: Final = bytes(16)
"""An ifinfomsg without an index, so that the kernel looks the link up by its name."""


def delete_node(cluster: str, index: int, name: str = "") -> None:
    """Remove a node's namespace and its switch port, which need not exist."""
    link = f"node-{index}"
    switch = namespace_name(cluster, SWITCH)
    if switch in namespaces.names():
        with namespaces.inside(namespaces.path_of(switch)):
            _delete_link(link)
    namespaces.delete(namespace_name(cluster, name or link))


def delete_cluster(cluster: str) -> None:
    """Remove everything with the cluster's name. Idempotent, also after a crash.

    Processes in the namespaces must be ended by their owner before.
    """
    _delete_link(host_interface(cluster))
    prefix = namespace_name(cluster, "")
    switch = namespaces.path_of(namespace_name(cluster, SWITCH))
    for name in namespaces.names():
        if name.startswith(prefix):
            if namespaces.path_of(name) == switch:
                close_egress(switch)
                _unplug(switch)
            namespaces.delete(name)


def _unplug(switch: str) -> None:
    """Delete the switch's links at once, since processes may keep namespaces alive."""
    try:
        with namespaces.inside(switch):
            for _, name in socket.if_nameindex():
                if name != "lo":
                    _delete_link(name)
    except OSError as error:
        log.info("unplug netns=%s error=%s", switch, error)


def _delete_link(name: str) -> None:
    """Delete an interface of the thread's namespace, if it exists. Raises OSError."""
    message = raw_netlink.Message(RTM_DELLINK, ANY_LINK + raw_netlink.attribute(IFLA_IFNAME, name))
    try:
        with raw_netlink.open_socket(raw_netlink.NETLINK_ROUTE) as kernel:
            raw_netlink.request(kernel, message)
    except OSError as error:
        if error.errno != errno.ENODEV:
            problem = f"{error.strerror}: can't delete the interface {name}"
            raise OSError(error.errno, problem) from error
