"""Finds where a member's flags contradict its data directory. Pure.

The directory decides. Flags are often just out of date, as the list of members is after every
change, so most contradictions only deserve a warning.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from raftkv.errors import WrongCluster
from raftkv.mvcc.members import MemberTable
from raftkv.server.config import ServerConfig
from raftkv.storage.backup import FIRST_INDEX
from raftkv.storage.replay import Recovered


def refuse_other_members(config: ServerConfig, recovered: Recovered) -> None:
    """Raise WrongCluster at the first start of a member that was restored for other members."""
    meta = recovered.snapshot_meta
    if meta is None or recovered.last_index != FIRST_INDEX:
        return
    if strangers := [name for id_, name in config.peer_names.items() if id_ not in meta.voters]:
        raise WrongCluster(
            f"it was restored for a store without {', '.join(strangers)}, and would not form one "
            "with them; restore every member again, with the same --peers or --initial-cluster"
        )


def contradictions(
    config: ServerConfig, peer_address: str, members: Sequence[int], table: MemberTable
) -> Iterator[str]:
    """A warning for each contradiction. `peer_address`: the one it announces, if any."""
    names = {info.name for info in table}
    listed = config.peer_names
    if extra := [name for id_, name in listed.items() if id_ not in members and name not in names]:
        yield (
            f"--peers or --initial-cluster is ignored for {', '.join(extra)}: the store in the "
            "data directory has no such member; `raftkv member add` adds one"
        )
    known = {*listed, config.id}
    unlisted = [each for each in table if each.id not in known and each.name not in listed.values()]
    if unlisted and (listed or not config.join):
        missing = ", ".join(each.name or str(each.id) for each in unlisted)
        yield f"--peers or --initial-cluster lacks {missing}; the data directory's members hold"
    own = table.get(config.id)
    if own is None:
        return
    if own.name and own.name != config.display_name:
        yield f"--name renames this member: the data directory knows it as {own.name}"
    if peer_address and own.peer_address not in ("", peer_address):
        yield (
            f"the flags give this member the peer address {peer_address}, but the data directory "
            f"has {own.peer_address}; the others will try both"
        )
