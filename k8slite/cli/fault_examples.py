"""The examples in the help of the commands that inject and end faults."""

from __future__ import annotations

from typing import Final

from raftkv.base.cli.guidance import EXAMPLES

ARGUMENTS: Final = {
    "kill": ("raft-leader", "node-1 --for 1m", "pods:default/app=web"),
    "pause": ("scheduler-leader --for 30s",),
    "restart": ("apiserver-1",),
    "power-loss": ("control-plane-1", "pod:default/db-0 --keep 50%"),
    "partition": ("raft-leader --for 30s", "apiserver-2 raft-all"),
    "drop": ("raft-leader --percent 30 --for 1m",),
    "delay": ("raft-follower --by 50ms --jitter 10ms --for 1m",),
    "bandwidth": ("raft-follower --rate 1mbit --for 1m",),
    "reset": ("apiserver-1",),
    "fail-dns": ("pods:default/app=web --for 1m",),
    "stall-leases": ("pods:default/app=operator --for 30s",),
    "slow-disk": ("raft-leader --by 200ms --for 1m",),
    "hang-disk": ("raft-leader --for 30s",),
    "fill": ("raftkv-2 --for 1m",),
    "lose-disk": ("raftkv-2", "pod:default/db-0 --volume data"),
    "prepare-disks": ("pods:default/app=db",),
    "corrupt": ("pod:default/db-0 --files '*.wal' --bits 1",),
    "io-error": ("pod:default/db-0 --at before=sync",),
    "trace": ("pods:default/app=db",),
    "skew": ("node-1 --by 30s --for 1m",),
    "stress": ("pods:default/app=web --cpu 1 --load 50% --for 30s",),
    "api": ("lost-reply default/my-operator --verb create --resource configmaps --for 1m",),
    "resume": ("scheduler-1",),
    "heal": ("", "node-1", "--id 2"),
}


def with_examples(description: str, action: str) -> str:
    """Add the examples of `k8slite chaos ACTION` to its description, if it has any."""
    lines = [f"  k8slite chaos {action} {words}".rstrip() for words in ARGUMENTS.get(action, ())]
    return f"{description}\n\n{EXAMPLES}" + "\n".join(lines) if lines else description
