"""The store over etcd whose members die, hang and lose responses; and mutual TLS."""

from __future__ import annotations

import random
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import trio

from k8slite.apiserver.config import EtcdConfig
from k8slite.apiserver.store.base import ANY, Changed, Store, Write
from k8slite.apiserver.store.etcd import endpoints, ownership
from k8slite.apiserver.store.etcd.endpoints import open_endpoints
from k8slite.apiserver.store.etcd.ownership import CannotUse, claim, delete
from k8slite.apiserver.store.etcd.store import EtcdStore
from k8slite.apiserver.store.etcd.watch import has_reliable_progress
from k8slite.apiserver.store.open import open_store
from netsim.relay import open_relay
from raftkv.base.grpc import connection
from raftkv.base.grpc.tls import client_context
from raftkv.base.host import Address, parse_address
from raftkv.base.linux.host import OsHost
from raftkv.errors import UnknownOutcome
from tests.certificates import Authority
from tests.raftkv.etcd.processes import etcd, etcd_members

pytestmark = pytest.mark.tool("etcd")

PATIENCE_SECONDS = 60.0
WRITERS = 8


class First(random.Random):
    """Always chooses the first endpoint."""

    def randrange(self, *_: Any) -> int:
        return 0


@asynccontextmanager
async def open_first(*addresses: Address) -> AsyncIterator[EtcdStore]:
    async with open_endpoints(addresses, OsHost().net, None, First()) as asked:
        yield EtcdStore(asked)


@pytest.mark.parametrize(
    ("version", "tells"),
    [
        ("3.4.23", False),
        ("3.4.31", True),
        ("3.5.12", False),
        ("3.5.13", True),
        ("3.6.0", True),
        ("3.7.0-alpha.0", True),
        ("4.0.0", True),
        ("3.3.40", False),
    ],
)
def test_who_tells_progress(version: str, tells: bool) -> None:
    assert has_reliable_progress(version) == tells


async def count_up(store: Store, key: bytes, enough: trio.Event) -> int:
    """Increment a key until `enough` is set, and return its last value."""
    value, revision = 0, 0
    while not enough.is_set():
        try:
            revision = await store.commit([Write(key, b"%d" % (value + 1), revision)])
        except UnknownOutcome:
            continue  # `revision` guards the next attempt: it is refused if this one was applied
        except Changed as changed:
            item = changed.current[key]
            assert item is not None
            assert int(item.value) == value + 1
            revision = item.revision
        value += 1
    return value


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.slow
async def test_members_die_and_hang(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The member in use dies or hangs: writes continue, none is repeated, watches miss no event."""
    monkeypatch.setattr(endpoints, "WRITE_SECONDS", 1.0)
    monkeypatch.setattr(connection, "PING_SECONDS", 0.5)
    with etcd_members(tmp_path) as members, trio.fail_after(PATIENCE_SECONDS):
        addresses = [parse_address(each) for each in members.addresses]
        async with open_endpoints(addresses, OsHost().net, None, First()) as asked:
            store = EtcdStore(asked)
            totals: dict[bytes, int] = {}
            seen: dict[bytes, int] = {}
            enough = trio.Event()

            async def write(key: bytes) -> None:
                totals[key] = await count_up(store, key, enough)

            async def follow(task_status: trio.TaskStatus[None]) -> None:
                async with store.watch(b"/registry/", 1) as watch:
                    task_status.started()
                    async for batch in watch:
                        for change in batch.changes:
                            assert change.value is not None
                            assert int(change.value) == seen.get(change.key, 0) + 1
                            seen[change.key] = int(change.value)

            async def progress(steps: int) -> None:
                before = sum(seen.values())
                while sum(seen.values()) < before + steps:
                    await trio.sleep(0.01)

            async with trio.open_nursery() as following:
                await following.start(follow)
                async with trio.open_nursery() as nursery:
                    for number in range(WRITERS):
                        nursery.start_soon(write, b"/registry/%d" % number)
                    await progress(100)
                    victim = addresses.index(asked.address)
                    members.kill(victim)
                    await progress(100)
                    await trio.to_thread.run_sync(members.start, victim)
                    victim = addresses.index(asked.address)
                    members.processes[victim].send_signal(signal.SIGSTOP)
                    await progress(100)
                    assert addresses.index(asked.address) != victim
                    members.processes[victim].send_signal(signal.SIGCONT)
                    enough.set()
                while seen != totals:
                    await trio.sleep(0.01)
                following.cancel_scope.cancel()


async def test_a_lost_answer_is_looked_up(tmp_path: Path) -> None:
    """The commit happens once, and the client learns its revision from another member."""
    with etcd(tmp_path) as address, trio.fail_after(PATIENCE_SECONDS):
        net: Any = OsHost().net
        there = parse_address(address)
        async with open_relay(1, net) as relay:
            relayed = Address(*await relay.route("us", "etcd", there))
            async with open_first(relayed, there) as store, open_first(there) as other:
                assert await store.current_revision() == 1
                async with trio.open_nursery() as nursery:
                    with relay.one_way("etcd", "us"):
                        found: list[int] = []

                        async def write() -> None:
                            found.append(await store.commit([Write(b"/registry/a", b"1", 0)]))

                        nursery.start_soon(write)
                        while await other.get(b"/registry/a") is None:
                            await trio.sleep(0.01)
                        relay.reset_connections("us", "etcd")
                assert found == [await other.current_revision()] == [2]


async def test_objects_have_one_owner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ownership, "PATIENCE_SECONDS", 5.0)
    host = OsHost()
    with etcd(tmp_path) as address:
        config = EtcdConfig((parse_address(address),))
        other = EtcdConfig(config.endpoints, prefix="/registry2")
        with pytest.raises(CannotUse, match="nothing below /registry, where this cluster had"):
            await claim(config, host, "lab 1", False)
        async with open_store(config, host) as store:
            await store.commit([Write(b"/registry/a", b"1", 0)])
            with pytest.raises(CannotUse, match="not k8slite's, perhaps another Kubernetes'"):
                await claim(config, host, "lab 1", True)
            await store.commit([Write(b"/registry/a", None, ANY)])
            for is_new in (True, True, False):
                await claim(config, host, "lab 1", is_new)
            await claim(other, host, "lab 2", True)
            nested = EtcdConfig(config.endpoints, prefix="/registry/inner/most")
            with pytest.raises(
                CannotUse, match="below /registry, which holds the objects of anoth"
            ):
                await claim(nested, host, "lab 3", True)
            for is_new in (True, False):
                with pytest.raises(CannotUse, match="another cluster, 'lab', below /registry:"):
                    await claim(config, host, "lab 2", is_new)
            await delete(config, host, "lab 2")
            with pytest.raises(CannotUse, match="another cluster"):
                await claim(config, host, "lab 2", True)
            await delete(config, host, "lab 1")
            await claim(config, host, "lab 2", True)
            await claim(other, host, "lab 2", False)
    monkeypatch.setattr(ownership, "PATIENCE_SECONDS", 0.5)
    with pytest.raises(CannotUse, match=f"no answer within 0.5 s: {address}: Connection refused"):
        await claim(config, host, "lab 2", True)


async def test_mutual_tls(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    with etcd_members(tmp_path, 1, authority.files("etcd")) as members:
        ca, certificate, key = authority.files("apiserver")
        address = parse_address(members.addresses[0])
        config = EtcdConfig((address,), client_context(ca, certificate, key))
        with trio.fail_after(PATIENCE_SECONDS):
            async with open_store(config, OsHost()) as store:
                assert await store.commit([Write(b"/registry/a", b"1", 0)]) == 2
        stranger = EtcdConfig((address,), client_context(ca))
        async with open_store(stranger, OsHost()) as store:
            with trio.move_on_after(1) as waited:
                await store.current_revision()
        assert waited.cancelled_caught, "there is nobody who would answer"
