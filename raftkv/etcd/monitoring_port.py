"""Serves etcd's health checks and metrics for a member that does not serve etcd's API."""

from __future__ import annotations

from raftkv.base.host import Host, Listener
from raftkv.base.http.server import Answer, Request, serve
from raftkv.client.forwarding import open_forwarder
from raftkv.etcd.member import LocalMember, Member, MemberNet
from raftkv.etcd.monitoring import Monitoring


async def serve_monitoring(
    local: LocalMember, listener: Listener, host: Host, cluster: str, election_seconds: float
) -> None:
    """Serve plain HTTP until the listener is closed. No request can read or write a key."""
    async with open_forwarder(local.forwarding, host.rng) as client:
        net = MemberNet(local, host.net, None)
        monitoring = Monitoring(Member(local, client, net, host.rng, cluster, election_seconds))

        async def answer(request: Request) -> Answer:
            return await monitoring.answer(request) or Answer(404, b"404 page not found\n")

        await serve(listener, answer)
