"""`k8slite cloud list | delete | restore`: manage the local cloud's machines."""

from __future__ import annotations

import argparse
import json
from typing import Any, Final

from k8slite.cli.common import add_name, add_output, ask, existing, note_if_stopped
from k8slite.cli.output import CommandFailed, print_json, print_table

WORDS: Final = """\
Manage the machines of the local cloud provider. As in a real cloud, deleting a machine removes its
node from the cluster, until you restore the machine.
"""


def add_commands(commands: Any) -> None:
    parser = commands.add_parser(
        "cloud",
        help="list, delete and restore the machines behind nodes",
        description=WORDS,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    actions = parser.add_subparsers(metavar="ACTION", required=True)
    listing = actions.add_parser("list", help="list all machines", description="List all machines.")
    add_output(add_name(listing)).set_defaults(run=_list)
    for action, words in (
        ("delete", "delete a machine and everything on it; its node leaves the cluster"),
        ("restore", "restore a deleted machine; its node joins again"),
    ):
        each = actions.add_parser(action, help=words, description=f"{words[0].upper()}{words[1:]}.")
        each.add_argument("node", metavar="NODE", help="the node's name, such as node-1")
        add_name(each).set_defaults(run=_change, action=action)


def _list(arguments: argparse.Namespace) -> int:
    layout = existing(arguments.name)
    note_if_stopped(arguments.name)
    try:
        found = json.loads(layout.machines.read_bytes())
    except FileNotFoundError:
        raise CommandFailed(
            f"cluster {arguments.name!r} has no machines yet: start it first"
        ) from None
    if arguments.output == "json":
        print_json(found)
        return 0
    state = "running" if layout.is_running() else "stopped"
    rows = [
        (name, state, each["type"], each["zone"], " ".join(a for _, a in each["addresses"]))
        for name, each in found["machines"].items()
    ]
    rows += [(name, "deleted", "-", "-", "-") for name in found["deleted"]]
    print_table(("NODE", "STATE", "TYPE", "ZONE", "ADDRESSES"), rows)
    return 0


def _change(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.control_socket.messages import to_json
    from k8slite.lab.injection.requests import DeleteMachine, RestoreMachine

    request = DeleteMachine if arguments.action == "delete" else RestoreMachine
    ask(arguments.name, to_json(request(arguments.node)))
    done = "deleted; its node leaves the cluster" if arguments.action == "delete" else "restored"
    print(f"machine {arguments.node} is {done}")
    return 0
