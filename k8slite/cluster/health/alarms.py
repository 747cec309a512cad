"""Explains why a store with a leader refuses writes: its quota, or an alarm (pure)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

Status = Mapping[str, Any]

REQUEST_BYTES_MAX: Final = 2 * 1024**2
"""The write that raises the alarm is refused, so a full store can be this far below its quota."""


def is_armed(status: Status) -> bool:
    return bool(status.get("no_space") or status.get("corrupt"))


def describe(members: Sequence[Status], leader: Status, flag: str) -> str:
    """Name the state with the commands that end it, or return "" if the store accepts writes."""
    etcdctl = f"k8slite store exec{flag} -- etcdctl"
    disarm = f"`{etcdctl} alarm disarm`"
    if leader.get("corrupt"):
        return (
            "the store refuses requests: its CORRUPT alarm is armed. Find the member with "
            f"`{etcdctl} alarm list`, replace its control plane, and run {disarm}"
        )
    if not leader.get("no_space") and leader["db_size"] <= leader["quota"]:
        return ""
    # Each member has its own database file, and one that is full raises the alarm for all.
    fullest = min([leader, *members], key=lambda status: status["quota"] - status["db_size"])
    size = fullest["db_size"]
    quota = fullest["quota"]
    if quota - size > REQUEST_BYTES_MAX:
        return (
            f"the store refuses writes: its NOSPACE alarm is still armed, although it uses only "
            f"{size} of {quota} bytes. Clear the alarm with {disarm}"
        )
    return (
        f"the store refuses writes: it has reached its quota of {quota} bytes. Compact and "
        f"defragment it, or run `k8slite up --detach --quota-backend-bytes {2 * max(quota, size)}"
        f"{flag}`. Then clear its NOSPACE alarm with {disarm}"
    )
