"""`k8slite proxy cleanup`: remove the rules for Services from nodes."""

from __future__ import annotations

import argparse
import functools
import os
from typing import Any, Final

from k8slite.cli.common import add_name, running
from k8slite.cli.output import CommandFailed

CLEANUP: Final = """\
Remove all rules that proxies have written on the nodes of a cluster, in any mode: iptables
KUBE-... chains, nftables tables, and IPVS servers. Connections to Services then fail, until a
running proxy writes its rules again, which takes up to half a minute.
"""


def add_commands(commands: Any) -> None:
    parser = commands.add_parser(
        "proxy",
        help="remove Service proxy rules from nodes",
        description="Manage the rules that implement Services on a cluster's nodes.",
    )
    actions = parser.add_subparsers(metavar="ACTION", required=True)
    cleanup = actions.add_parser(
        "cleanup",
        help="remove the rules",
        description=CLEANUP,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    cleanup.add_argument(
        "nodes",
        nargs="*",
        metavar="NODE",
        help="a node to clean up, such as node-1 (default: all nodes)",
    )
    cleanup.add_argument(
        "--here",
        action="store_true",
        help="remove the rules from the current network namespace instead",
    )
    cleanup.set_defaults(run=_cleanup)
    add_name(cleanup)


def _cleanup(arguments: argparse.Namespace) -> int:
    import trio

    places = {"here": "/proc/self/ns/net"} if arguments.here else _nodes(arguments)
    if os.geteuid():
        raise CommandFailed("only root can change the kernel's packet rules")
    from k8slite.network.namespaces import command_inside, inside
    from k8slite.proxy.cleanup import cleanup

    failed = []
    for place, netns in places.items():
        enter = functools.partial(inside, netns)
        problems = trio.run(cleanup, command_inside(netns, []), enter)
        failed += [f"{place}: {problem}" for problem in problems]
        if not problems:
            print(f"{place}: the rules for Services are removed")
    if failed:
        raise CommandFailed("; ".join(failed))
    return 0


def _nodes(arguments: argparse.Namespace) -> dict[str, str]:
    """The files of the network namespaces, by node. Raises CommandFailed."""
    from k8slite.cluster.nodes.machines import node_names
    from k8slite.network.addresses import namespace_name
    from k8slite.network.namespaces import names, path_of

    layout = running(arguments.name)
    prefix = namespace_name(layout.network(arguments.name), "")
    found = {
        name.removeprefix(prefix): path_of(name) for name in names() if name.startswith(prefix)
    }
    nodes = {node: path for node, path in found.items() if node in node_names(layout.read()[0])}
    if not nodes:
        raise CommandFailed(f"the nodes of cluster {arguments.name!r} have no rules of their own")
    unknown = [node for node in arguments.nodes if node not in nodes]
    if unknown:
        raise CommandFailed(f"there is no node {unknown[0]!r}; there are {', '.join(nodes)}")
    return {node: nodes[node] for node in arguments.nodes or nodes}
