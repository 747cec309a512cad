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
from raftkv.bench.hosts.certificates import issue
from raftkv.bench.hosts.ssh import Host, Session, open_session
from raftkv.bench.processes import START_SECONDS, Action, BenchFailed, Running, TlsFiles, Usage
from raftkv.client import connect
from raftkv.client.router import UNREACHABLE

PING_SECONDS: Final = 1.0
CONNECT_SECONDS: Final = 5.0
NETWORK_ADVICE: Final = "open TCP ports 10000 to 29999, or choose an address with --hosts HOST=IP"


class _Member(NamedTuple):
    session: Session
    client: Address
    peer: Address


@attrs.define(eq=False)
class _RemoteMembers(Running):
    sessions: Sequence[Session] = ()

    async def usage(self) -> list[Usage]:
        return [Usage(*await session.call("usage")) for session in self.sessions]

    async def act(self, number: int, action: Action) -> None:
        await self.sessions[number].call("act", action)

    async def slow_down(self, number: int) -> None:
        await self.sessions[number].call("slow")


async def check_hosts(hosts: Sequence[Host]) -> None:
    """Try all hosts at once, so that a mistake shows before any measurement. Raises BenchFailed."""
    async with _open_agents(hosts):
        pass


@contextlib.asynccontextmanager
async def open_on_hosts(
    hosts: Sequence[Host], options: Sequence[str] = ()
) -> AsyncIterator[Running]:
    """Run fresh members with mutual TLS, and remove them at the end. Raises BenchFailed."""
    async with contextlib.AsyncExitStack() as stack:
        members = await stack.enter_async_context(_open_agents(hosts))
        pems = issue({member.client.host for member in members})
        peers = ",".join(f"m{number}={member.peer}" for number, member in enumerate(members, 1))
        async with trio.open_nursery() as nursery:
            for number, member in enumerate(members, 1):
                flags = [f"--name=m{number}", f"--peers={peers}", *options]
                nursery.start_soon(_start, member, flags, pems)
        tls = TlsFiles(*(stack.enter_context(_in_memory(pems[n])) for n in ("ca", "cert", "key")))
        endpoints, sessions = [str(m.client) for m in members], [m.session for m in members]
        await _wait_joined(members, tls)
        yield _RemoteMembers("raftkv", endpoints, [], [], Path(), tls=tls, sessions=sessions)


@contextlib.asynccontextmanager
async def _open_agents(hosts: Sequence[Host]) -> AsyncIterator[list[_Member]]:
    members: dict[Host, _Member] = {}
    ready = trio.Event()

    async def keep_session(host: Host) -> None:
        async with open_session(host) as session:
            address, ports = await session.call("prepare", host.directory, host.address)
            members[host] = _Member(session, *(Address(address, port) for port in ports))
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


async def _start(member: _Member, flags: Sequence[str], pems: dict[str, str]) -> None:
    endpoint = str(member.client)
    await member.session.call("start", endpoint, [*flags, f"--client-listen={endpoint}"], pems)
    with trio.move_on_after(CONNECT_SECONDS), contextlib.suppress(OSError):
        return await trio.aclose_forcefully(await trio.open_tcp_stream(*member.client))
    name = member.session.host.name
    raise BenchFailed(f"host {name}: this machine cannot reach {endpoint}; {NETWORK_ADVICE}")


async def _wait_joined(members: Sequence[_Member], tls: TlsFiles) -> None:
    """Wait until every member knows a leader, so that no firewall silently shrinks the cluster."""
    async with connect(*(member.client for member in members), tls=tls.load("raftkv")) as kv:
        for member in members:
            try:
                with trio.fail_after(START_SECONDS):
                    while not (await kv.status(member.client))["leader"]:
                        await trio.sleep(0.05)
            except UNREACHABLE:
                raise BenchFailed(
                    f"host {member.session.host.name}: its member did not join the others; "
                    f"{NETWORK_ADVICE}"
                ) from None


@contextlib.contextmanager
def _in_memory(text: str) -> Iterator[str]:
    """Yield the path of a file that disappears with this process, even after SIGKILL."""
    with open(memfd_create("raftkv-bench"), "w") as file:
        file.write(text)
        file.flush()
        yield f"/proc/{os.getpid()}/fd/{file.fileno()}"
