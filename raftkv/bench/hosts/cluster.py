"""Runs a cluster with one member on each host, behind the same interface as local members."""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncIterator, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

import attrs
import trio

from raftkv.base.host import Address
from raftkv.base.linux.syscalls import memfd_create
from raftkv.base.nursery import open_background
from raftkv.bench.disturbance import Sample
from raftkv.bench.hosts.certificates import issue
from raftkv.bench.hosts.ssh import Host, Session, open_session
from raftkv.bench.processes import START_SECONDS, Action, BenchFailed, Running, TlsFiles, Usage
from raftkv.bench.stores.clients import open_cluster_client
from raftkv.bench.stores.leadership import lead
from raftkv.bench.stores.survey import retry
from raftkv.client import KvClient, connect
from raftkv.client.selection import UNREACHABLE

PING_SECONDS: Final = 1.0
CONNECT_SECONDS: Final = 5.0
NETWORK_ADVICE: Final = (
    "open TCP ports 10000 to 29999, or give an address that all machines reach (behind NAT, the "
    "public one) with --hosts HOST=IP"
)


class _Member(NamedTuple):
    session: Session
    client: Address
    peer: Address
    listen: str
    """The IP address at which it listens. NAT must leave the ports unchanged."""


@attrs.define(eq=False)
class RemoteMembers(Running):
    sessions: Sequence[Session] = ()

    @property
    def is_ours(self) -> bool:
        return True

    async def samples(self) -> dict[str, Sample]:
        """Read the CPU counters of each host."""
        return {each.host.name: Sample(*await each.call("sample")) for each in self.sessions}

    async def usage(self) -> list[Usage]:
        return [Usage(*await session.call("usage")) for session in self.sessions]

    async def act(self, number: int, action: Action) -> None:
        await self.sessions[number].call("act", action)
        if action == "kill":
            self._may_be_dead.add(number)
        elif action == "restart":
            self._may_be_dead.discard(number)

    async def slow_down(self, number: int) -> None:
        await self.sessions[number].call("slow")

    def action_delay(self, number: int) -> float:
        return self.sessions[number].round_trip / 2

    def name_of(self, number: int) -> str:
        return self.sessions[number].host.name

    async def restore_leader(self) -> None:
        # Otherwise chance would give one size a nearer leader than another.
        await lead(self, 0)


async def check_hosts(hosts: Sequence[Host]) -> None:
    """Try all hosts at once, so that a mistake shows before any measurement. Raises BenchFailed."""
    async with _open_agents(hosts):
        pass


@contextlib.asynccontextmanager
async def open_on_hosts(
    hosts: Sequence[Host], options: Sequence[str] = (), store: str = "raftkv"
) -> AsyncIterator[RemoteMembers]:
    """Run fresh members with mutual TLS, and remove them at the end. Raises BenchFailed."""
    async with contextlib.AsyncExitStack() as stack:
        members = await stack.enter_async_context(_open_agents(hosts))
        pems = issue({member.client.host for member in members})
        peers = {f"m{number}": str(member.peer) for number, member in enumerate(members, 1)}
        async with trio.open_nursery() as nursery:
            for name, member in zip(peers, members, strict=True):
                nursery.start_soon(_start, member, store, name, peers, options, pems)
        tls = TlsFiles(*(stack.enter_context(_in_memory(pems[n])) for n in ("ca", "cert", "key")))
        endpoints = [str(m.client) for m in members]
        sessions = [m.session for m in members]
        running = RemoteMembers(store, endpoints, [], [], Path(), tls=tls, sessions=sessions)
        await (_wait_etcd_joined(running) if store == "etcd" else _wait_joined(members, tls))
        await running.restore_leader()
        yield running


@contextlib.asynccontextmanager
async def _open_agents(hosts: Sequence[Host]) -> AsyncIterator[list[_Member]]:
    members: dict[Host, _Member] = {}
    ready = trio.Event()

    async def keep_session(host: Host) -> None:
        async with open_session(host) as session:
            request = "prepare", host.directory, host.address, host.listen
            address, listen, (client, peer) = await session.call(*request)
            members[host] = _Member(
                session, Address(address, client), Address(address, peer), listen
            )
            if len(members) == len(hosts):
                ready.set()
            while True:
                await trio.sleep(PING_SECONDS)
                await session.call("ping")

    async with open_background() as nursery:
        for host in hosts:
            nursery.start_soon(keep_session, host)
        if hosts:
            await ready.wait()
        yield [members[host] for host in hosts]


async def _start(
    member: _Member,
    store: str,
    name: str,
    peers: dict[str, str],
    flags: Sequence[str],
    pems: dict[str, str],
) -> None:
    settings = {
        "name": name,
        "peers": peers,
        "advertise": str(member.client),
        "client_listen": str(Address(member.listen, member.client.port)),
        "peer_listen": str(Address(member.listen, member.peer.port)),
    }
    await member.session.call("start", store, member.session.host.etcd, settings, flags, pems)
    with trio.move_on_after(CONNECT_SECONDS), contextlib.suppress(OSError):
        return await trio.aclose_forcefully(await trio.open_tcp_stream(*member.client))
    host = member.session.host.name
    raise BenchFailed(f"host {host}: this machine cannot reach {member.client}; {NETWORK_ADVICE}")


async def _wait_joined(members: Sequence[_Member], tls: TlsFiles) -> None:
    """Wait until all members are connected, so that no firewall silently shrinks the cluster."""
    async with connect(*(member.client for member in members), tls=tls.load("raftkv")) as kv:
        for member in members:
            problem = "its member does not answer"
            with trio.move_on_after(START_SECONDS), contextlib.suppress(*UNREACHABLE):
                while problem := await _why_not_joined(kv, member, members):
                    await trio.sleep(0.05)
            if problem:
                raise BenchFailed(f"host {member.session.host.name}: {problem}; {NETWORK_ADVICE}")


async def _wait_etcd_joined(running: RemoteMembers) -> None:
    """Wait until all members answer. etcd serves clients only once it has joined a quorum."""
    async with open_cluster_client(running) as client:
        for member in running.alive:
            with trio.move_on_after(START_SECONDS) as timeout:
                await retry(running, client.status, member)
            if timeout.cancelled_caught:
                host = running.name_of(member)
                raise BenchFailed(
                    f"host {host}: its etcd did not join the others; {NETWORK_ADVICE}"
                )


async def _why_not_joined(kv: KvClient, member: _Member, members: Sequence[_Member]) -> str:
    status = await kv.status(member.client)
    for number, other in enumerate(members, 1):
        if other is not member and number not in status["peers_connected"]:
            return f"it cannot reach {other.session.host.name} at {other.peer}"
    return "" if status["leader"] else "its member did not join the others"


@contextlib.contextmanager
def _in_memory(text: str) -> Iterator[str]:
    """Yield the path of a file that disappears with this process, even after SIGKILL."""
    with open(memfd_create("raftkv-bench"), "w") as file:
        file.write(text)
        file.flush()
        yield f"/proc/{os.getpid()}/fd/{file.fileno()}"
