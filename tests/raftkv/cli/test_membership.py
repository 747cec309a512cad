"""Adding and removing members of a cluster of real processes."""

from __future__ import annotations

import json
import re
import time
from pathlib import Path

import pytest
import trio

from raftkv.base.cli.parser import UsageError
from raftkv.base.host import Address, parse_address
from raftkv.base.linux.host import load_tls
from raftkv.cli.joining import Row, ask_as_peer, find_self
from raftkv.mvcc.members import MemberTable
from raftkv.server import ServerConfig
from raftkv.server.roster import Roster
from tests.certificates import Authority
from tests.raftkv.cli.support import PATIENCE, Member, raftkv, raftkv_process, running
from tests.raftkv.etcd.processes import etcdctl
from tests.raftkv.server.support import free_addresses, open_cluster


@pytest.mark.long
def test_grow_move_shrink(tmp_path: Path) -> None:
    ports = free_addresses(2)
    first = Member(tmp_path / "m1", "--name", "m1", "--peers", f"m1={ports[0]}")
    with running(first):
        raftkv("put", "k", "v", endpoints=first.client)
        second = Member(tmp_path / "m2", "--name", "m2", "--join", first.client)
        uninvited = raftkv_process(*second.command[3:])
        assert uninvited.returncode == 2
        assert "raftkv member add m2 HOST:PORT" in uninvited.stderr
        added = raftkv("member", "add", "m2", str(ports[1]), endpoints=first.client)
        assert f"--join {first.client}" in added.stdout, added.stderr
        with running(second):
            both = f"{first.client},{second.client}"
            wait_members(both, ["m1", "m2"])
            moved = raftkv("member", "move-leader", "m2", endpoints=both)
            assert moved.returncode == 0, moved.stderr
            assert raftkv("get", "k", endpoints=second.client).stdout == "v\n"
            assert raftkv("member", "remove", "m1", endpoints=second.client).returncode == 0
            assert first.process is not None
            assert first.process.wait(PATIENCE) == 1
            assert "permanently removed" in first.log.read_text()
            assert "Traceback" not in first.log.read_text()
            wait_members(second.client, ["m2"])
            assert raftkv("put", "k", "w", endpoints=second.client).returncode == 0
            again = raftkv_process(*first.command[3:])
            assert again.returncode == 1
            assert "permanently removed" in again.stderr
            # The id 1 is used up, but a name that ends with it is free.
            added = raftkv("member", "add", "n1", str(ports[0]), endpoints=second.client)
            assert added.returncode == 0, added.stderr
            unknown = raftkv("member", "remove", "m7", endpoints=second.client)
            assert (unknown.returncode, "'m7'" in unknown.stderr) == (2, True)


def wait_members(endpoints: str, names: list[str]) -> None:
    """Wait until exactly these members are voters."""
    deadline = time.monotonic() + PATIENCE
    while True:
        shown = raftkv("member", "list", "-o", "json", endpoints=endpoints)
        rows = json.loads(shown.stdout) if shown.returncode == 0 else []
        if sorted(row["name"] for row in rows if not row["learner"]) == names:
            return
        assert time.monotonic() < deadline, shown
        time.sleep(0.02)


@pytest.mark.slow
@pytest.mark.tool("etcdctl")
def test_members_with_any_names_join_as_etcdctl_says_and_start_again(tmp_path: Path) -> None:
    *peers, front = free_addresses(4)
    founders = f"a1=http://{peers[0]},b1=http://{peers[1]}"
    flags = ("--initial-cluster", founders, "--cluster", "ours")
    first = Member(tmp_path / "a", "--name", "a1", *flags, "--etcd-listen", str(front))
    second = Member(tmp_path / "b", "--name", "b1", *flags)
    with running(first, second):
        raftkv("put", "k", "v", "--timeout", "30", endpoints=first.client)
        said = etcdctl([str(front)], "member", "add", "c1", f"--peer-urls=http://{peers[2]}")
        settings = re.findall(r'ETCD_(\w+)="(.*)"', said)
        told = [f"--{name.lower().replace('_', '-')}={value}" for name, value in settings]
        third = Member(tmp_path / "c", *told)
        with running(third):
            wait_members(first.client, ["a1", "b1", "c1"])
        renamed = raftkv("serve", "--data-dir", str(tmp_path / "c"), "--name", "d1")
        assert "belongs to the member c1" in renamed.stderr
        first.kill()
        first.command[first.command.index(founders)] = f"a1=http://{peers[0]}"
        with running(first, third):
            shown = raftkv("get", "k", "--timeout", "30", endpoints=third.client)
            assert shown.stdout == "v\n", shown.stderr


ROWS = [
    Row(1, "m1", "127.0.0.1:1", "127.0.0.1:9", True, False),
    Row(2, "", "127.0.0.1:2", "", False, True),
    Row(3, "x1", "127.0.0.1:3", "", False, True),
]


@pytest.mark.parametrize(
    ("name", "address", "found"),
    [
        ("infra1", "127.0.0.1:2", 2),
        ("infra3", "localhost:2", 2),
        ("m2", None, 2),
        ("x1", "0.0.0.0:3", 3),
        ("infra1", None, "the one at 127.0.0.1:2"),
        ("infra1", "127.0.0.1:1", "address of the member m1"),
        ("m1", "127.0.0.1:2", "has this name"),
    ],
)
def test_a_joining_member_finds_itself(name, address, found) -> None:
    arguments = (ROWS, name, address and parse_address(address))
    if isinstance(found, int):
        assert find_self(*arguments).id == found
    else:
        with pytest.raises(UsageError, match=found):
            find_self(*arguments)


def test_an_address_is_not_used_for_the_member_whose_id_its_name_suggests() -> None:
    table = MemberTable()
    table.add(4, "infra", "10.0.0.4:1", True)
    table.add(5, "n4", "10.0.0.5:1", True)
    peers = {1: Address("10.0.0.1", 1), 4: Address("10.0.0.5", 1)}
    roster = Roster(ServerConfig(peers=peers, peer_names={4: "n4"}), None)
    assert roster.peer_address(4, table) == Address("10.0.0.4", 1)


async def test_only_a_peer_with_a_certificate_is_told_the_members(tmp_path: Path) -> None:
    ca, certificate, key = Authority(tmp_path / "pki").files("member")
    tls = load_tls(ca=ca, certificate=certificate, key=key)
    async with open_cluster(tmp_path, 2, peer_tls=tls) as cluster:
        peers = [server.peer_address for server in cluster.servers.values()]
        with trio.move_on_after(0.5) as refused:
            await ask_as_peer(peers, None)
        assert refused.cancelled_caught
        _, rows = await ask_as_peer(peers, tls)
    assert [row.peer_address for row in rows] == list(map(str, peers))
