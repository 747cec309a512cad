"""The requests `kill`, `pause` and `break`, with which earlier releases injected faults. Pure.

A cluster keeps running when k8slite is upgraded, so both sides still speak these. They cover the
five faults of those releases, and no later one is added here.
"""

from __future__ import annotations

import math
from typing import Final

from k8slite.cluster.control_socket.messages import Json
from k8slite.lab.faults.kinds.disks import Fill
from k8slite.lab.faults.kinds.network import Delay, Drop, Partition
from k8slite.lab.faults.kinds.processes import Kill, Pause
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import make_fault, write_step
from k8slite.lab.targets.notation import parts_of

FORMER_OPS: Final = ("kill", "pause", "break")


def former_form(fault: Fault) -> Json:
    """The keys by which an earlier supervisor understands this fault, if it has it."""
    keys: Json = {}
    if fault.seconds is not None:
        keys["seconds"] = fault.seconds if math.isfinite(fault.seconds) else None
    if isinstance(fault, Kill | Pause):
        return {**keys, "op": fault.kind, "target": str(fault.target)}
    if isinstance(fault, Fill):
        return {**keys, "op": "break", "targets": [str(fault.target)], "disk_full": True}
    if isinstance(fault, Partition | Drop | Delay):
        ends = [str(fault.target), *map(str, parts_of(fault.peers))]
        link = fault.effect
        if fault.direction == "both" and not (fault.is_divided or link.jitter):
            return {**keys, "op": "break", "targets": ends, "loss": link.loss, "delay": link.delay}
    return {}


def present_form(request: Json) -> Json:
    """The request `inject` for one with a former op. Raises Invalid."""
    if "fault" not in request:
        request = {**request, "fault": write_step(_fault_of(request)), "replace": True}
    return {**request, "op": "inject"}


def _fault_of(request: Json) -> Fault:
    seconds = request.get("seconds")
    seconds = math.inf if seconds is None and "seconds" in request else seconds
    if request["op"] != "break":
        return make_fault(request["op"], target=request.get("target"), seconds=seconds)
    target, *peers = request.get("targets") or [""]
    if request.get("disk_full"):
        return make_fault("fill", target=target, seconds=seconds)
    ends = {"target": target, "peers": peers or None, "seconds": seconds}
    if request.get("delay"):
        return make_fault("delay", by=request["delay"], **ends)
    loss = request.get("loss")
    if isinstance(loss, int | float) and loss < 1:
        return make_fault("drop", percent=loss * 100, **ends)
    return make_fault("partition", **ends)
