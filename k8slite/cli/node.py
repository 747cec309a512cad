"""`k8slite node`: show a node's Service rules, or run a command in its network namespace."""

from __future__ import annotations

import argparse
import shutil
import subprocess
from typing import Any, Final

from k8slite.cli.common import add_command, add_name, ask, running
from k8slite.cli.executing import ProgramParser, add_program, enter_network, execute
from k8slite.cli.output import CommandFailed
from k8slite.cluster.settings.spec import ClusterSpec

RULES: Final = """\
Print the rules that implement Services on a node, as the kernel has them. The format follows the
cluster's --proxy mode: that of iptables-save, `nft list ruleset`, or ipvsadm-save.

examples:
  k8slite node rules node-1 | grep default/web
"""
EXEC: Final = """\
Run one of this machine's programs in a node's network namespace, where it sees the node's
interfaces, routes and packet filter, and reaches pods and Services. Files and processes are those
of this machine. In a rootless cluster, the program runs as the root user of the cluster's user
namespace. The exit code is the program's.

examples:
  k8slite node exec node-1 -- ip route
  k8slite node exec node-1 -- iptables -t nat -L KUBE-SERVICES -nv
  k8slite node exec node-2 -- bash
"""
NFT_LIST: Final = ("nft", "list", "ruleset")


def add_commands(commands: Any) -> None:
    parser = commands.add_parser(
        "node",
        help="show a node's Service rules, or run a command in its network",
        description="Look inside a node's network.",
    )
    actions = parser.add_subparsers(metavar="ACTION", required=True, parser_class=ProgramParser)
    rules = add_command(actions, "rules", "print iptables, nftables or IPVS rules", _rules, RULES)
    run = add_command(actions, "exec", "run a command in the network namespace", _exec, EXEC)
    for action in (rules, run):
        add_name(action).add_argument("node", metavar="NODE", help="a node, such as node-1")
    add_program(run)


def _exec(arguments: argparse.Namespace) -> int:
    _enter_node(arguments.name, arguments.node)
    execute(arguments.program)


def _rules(arguments: argparse.Namespace) -> int:
    spec = _enter_node(arguments.name, arguments.node)
    match spec.proxy:
        case "iptables":
            _show("iptables", "iptables-save")
            if spec.dual_stack:
                _show("iptables", "ip6tables-save")
        case "nftables":
            _show("nftables", *NFT_LIST)
        case "ipvs":
            _show_ipvs()
            _show("nftables", *NFT_LIST)  # masquerading and filtering, which IPVS does not do
        case _:
            raise CommandFailed(
                f"with --proxy {spec.proxy}, nodes have no rules for Services: "
                "create a cluster with --proxy iptables, nftables or ipvs"
            )
    return 0


def _enter_node(cluster: str, node: str) -> ClusterSpec:
    """Move this process into a node's network, and return the spec. Raises CommandFailed."""
    from k8slite.cluster.nodes.machines import node_names
    from k8slite.network.addresses import namespace_name

    layout = running(cluster)
    spec, _ = layout.read()
    nodes = node_names(spec)
    if node not in nodes:
        raise CommandFailed(f"there is no node {node!r}; there are {', '.join(nodes) or 'none'}")
    if not spec.bridged:
        raise CommandFailed(
            f"with --runtime {spec.runtime}, nodes have no network namespace and no packet rules: "
            "they need containers (--runtime oci); see `k8slite doctor`"
        )
    zygote = ask(cluster, {"op": "status"})["own"]["zygote"]["pid"]
    enter_network(zygote, namespace_name(layout.network(cluster), node), node)
    return spec


def _show(package: str, *command: str) -> None:
    """Print a command's output. Raises CommandFailed."""
    from k8slite.cluster.host.requirements import install_command

    if not shutil.which(command[0]):
        raise CommandFailed(f"{command[0]} is not installed: {install_command(package)}")
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        raise CommandFailed(f"{command[0]} failed: {done.stderr.strip()}")
    print(done.stdout, end="")


def _show_ipvs() -> None:
    from k8slite.proxy.modes.ipvs.listing import list_servers
    from k8slite.proxy.modes.ipvs.writer import open_kernel
    from k8slite.proxy.writer import WriteFailed

    try:
        with open_kernel() as kernel:
            servers = kernel.servers()
    except WriteFailed as error:
        raise CommandFailed(str(error)) from error
    for line in list_servers(servers):
        print(line)
