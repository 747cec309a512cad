"""Implements Services by IPVS, the kernel's load balancer, in the current network namespace.

Needs the kernel module ip_vs, dummy interfaces, and `nft`. Each netlink request takes about half a
millisecond and there are no transactions, so servers are created before their addresses and deleted
after them. At the first sync and after failures, the existing state is read from the kernel.
"""

from __future__ import annotations

import logging
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from itertools import starmap
from pathlib import Path
from typing import Final

import attrs

from k8slite.proxy.command import run_command
from k8slite.proxy.modes.ipvs.kernel import Kernel
from k8slite.proxy.modes.ipvs.plan import (
    TABLE,
    WORDS,
    IpvsPlan,
    VirtualServer,
    make_plan,
    set_changes,
    static_rules,
)
from k8slite.proxy.modes.ipvs.steps import (
    AddServer,
    DeleteServer,
    Live,
    apply,
    drained,
    draining,
    intact,
    steps,
)
from k8slite.proxy.table import Table, by_family
from k8slite.proxy.writer import WriteFailed

log = logging.getLogger(__name__)

SCHEDULER: Final = "rr"
BALANCER: Final = Path("/proc/net/ip_vs")
Enter = Callable[[], AbstractContextManager[None]]


@contextmanager
def open_kernel(enter: Enter = nullcontext) -> Iterator[Kernel]:
    """Access IPVS in the network namespace that `enter` leads into. Do not await within the
    context.

    Raises WriteFailed for errors of the kernel.
    """
    from pyroute2 import IPVS, IPRoute, NetlinkError

    try:
        with enter(), IPVS() as balancer, IPRoute() as links:
            yield Kernel(balancer, links)
    except NetlinkError as error:
        raise WriteFailed(f"IPVS: {os.strerror(error.code)}") from error
    except OSError as error:
        raise WriteFailed(f"IPVS: {error}") from error


def why_unusable(scheduler: str = SCHEDULER, enter: Enter = nullcontext) -> str:
    """Return what the kernel lacks, found by trying in a temporary namespace, or "" if nothing."""
    if not shutil.which("nft"):
        return "nft is not installed"
    if not BALANCER.exists():
        _load_module("ip_vs")
    if not BALANCER.exists():
        return "the kernel has no IPVS (module ip_vs)"
    if not os.path.exists("/sys/module/dummy"):
        _load_module("dummy", "numdummies=0")  # by default, it gives the machine an interface
    probe = VirtualServer("TCP", "127.0.0.1", 1)
    trials: tuple[tuple[Callable[[Kernel], object], str], ...] = (
        (Kernel.prepare, "dummy interfaces (module dummy)"),
        (
            lambda kernel: kernel.carry_out(AddServer(probe, scheduler, 0)),
            f"scheduler {scheduler} for IPVS (module ip_vs_{scheduler})",
        ),
    )
    for trial, what in trials:
        try:
            with open_kernel(enter) as kernel:
                trial(kernel)
        except WriteFailed:
            return f"the kernel has no {what}"
    return ""


def _load_module(*name_and_options: str) -> None:
    if shutil.which("modprobe"):
        subprocess.run(["modprobe", "-q", *name_and_options], check=False)


@attrs.define
class _Written:
    plan: IpvsPlan
    there: dict[VirtualServer, Live]


class IpvsWriter:
    """Implements Services with IPVS.

    `cluster_cidr` gives the pods' ranges, one for each IP family to serve, like kube-proxy's flag.
    `node_addresses` holds addresses for node ports. `command` and `enter` lead into a namespace,
    for tests.
    """

    def __init__(
        self,
        cluster_cidr: str,
        node_addresses: Sequence[str],
        *,
        scheduler: str = SCHEDULER,
        strict_arp: bool = False,
        command: Sequence[str] = (),
        enter: Enter = nullcontext,
    ) -> None:
        self._ranges = by_family(cluster_cidr)
        self._node_addresses = tuple(node_addresses)
        self._scheduler = scheduler
        self._strict_arp = strict_arp
        self._command = list(command)
        self._enter = enter
        self._written: _Written | None = None

    async def sync(self, table: Table) -> list[str]:
        """Update the IPVS servers and the nftables sets to match the table."""
        wanted = make_plan(table, self._node_addresses, self._ranges)
        written, self._written = self._written, None
        old = written.plan if written is not None else IpvsPlan()
        text = "" if written is not None else "".join(starmap(static_rules, self._ranges.items()))
        text += set_changes(old, wanted)
        if text:
            await run_command([*self._command, "nft", "-f", "-"], text)
        with open_kernel(self._enter) as kernel:
            if written is None:
                kernel.prepare(strict_arp=self._strict_arp)
                there = kernel.servers()
                addresses = kernel.addresses()
            else:
                there, addresses = written.there, written.plan.addresses
            todo = list(steps(there, wanted.servers, self._scheduler))
            for step in todo:
                if not isinstance(step, DeleteServer):
                    kernel.carry_out(step)
                    apply(there, step)
            kernel.set_addresses(addresses, wanted.addresses)
            for step in todo:
                if isinstance(step, DeleteServer):
                    kernel.carry_out(step)
                    apply(there, step)
            _drain(kernel, there)
        self._written = _Written(wanted, there)
        return []

    @property
    def is_written(self) -> bool:
        """Whether all rules exist, as far as is known."""
        return self._written is not None

    async def check(self) -> None:
        """Check that the kernel's state is intact, and delete endpoints that have drained."""
        written = self._written
        if written is None:
            return
        try:
            for family in self._ranges:
                command = ["nft", "list", "set", WORDS[family][0], TABLE, "KUBE-FIREWALL"]
                await run_command([*self._command, *command], "")
            with open_kernel(self._enter) as kernel:
                is_intact = intact(kernel.servers(), written.there) and (
                    kernel.addresses().keys() == written.plan.addresses.keys()
                )
                if is_intact:
                    _drain(kernel, written.there)
        except WriteFailed:
            is_intact = False
        if not is_intact:
            log.warning("virtual servers or rules are gone, writing them again")
            self._written = None

    async def cleanup(self) -> None:
        """Remove the interface, all virtual servers, and the tables, including those of earlier
        runs.
        """
        self._written = None
        with open_kernel(self._enter) as kernel:
            for where in kernel.servers():
                kernel.carry_out(DeleteServer(where))
            kernel.delete_interface()
        for family, (ip, _) in WORDS.items():
            text = f"add table {ip} {TABLE}\ndelete table {ip} {TABLE}\n"
            try:
                await run_command([*self._command, "nft", "-f", "-"], text)
            except WriteFailed:
                if family in self._ranges:
                    raise  # else the kernel may not support it at all


def _drain(kernel: Kernel, there: dict[VirtualServer, Live]) -> None:
    leaving = draining(there)
    for step in list(drained(leaving, kernel.connections(leaving))):
        kernel.carry_out(step)
        apply(there, step)
