"""The Lease service."""

from __future__ import annotations

import math
from typing import Any, Final, NamedTuple

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.server_call import Call
from raftkv.base.grpc.service import Handler, Method
from raftkv.errors import LeaseNotFound
from raftkv.etcd.member import Member
from raftkv.etcd.outcomes import no_leader
from raftkv.wire.protocol import LOCAL_READ

KEEP_ALIVE_PATH: Final = "/etcdserverpb.Lease/LeaseKeepAlive"
MIN_TTL_ELECTIONS: Final = 1.5
"""The minimum TTL in election timeouts, as in etcd, so that leases survive an election."""
LeaseGrantResponse: Final = MESSAGES["LeaseGrantResponse"]
LeaseRevokeResponse: Final = MESSAGES["LeaseRevokeResponse"]
LeaseKeepAliveResponse: Final = MESSAGES["LeaseKeepAliveResponse"]
LeaseTimeToLiveResponse: Final = MESSAGES["LeaseTimeToLiveResponse"]
LeaseLeasesResponse: Final = MESSAGES["LeaseLeasesResponse"]
LeaseStatus: Final = MESSAGES["LeaseStatus"]


def lease_methods(member: Member) -> dict[str, Method]:
    service = Leases(member)
    handlers: dict[str, Handler] = {
        "LeaseGrant": service.grant,
        "LeaseRevoke": service.revoke,
        "LeaseTimeToLive": service.time_to_live,
        "LeaseLeases": service.leases,
    }
    methods = {
        f"/etcdserverpb.Lease/{name}": Method(MESSAGES[f"{name}Request"], member.led(handler))
        for name, handler in handlers.items()
    }
    methods[KEEP_ALIVE_PATH] = Method(
        MESSAGES["LeaseKeepAliveRequest"],
        member.led(service.keep_alive, streams=True),
        streams=True,
    )
    return methods


class _Change(NamedTuple):
    """An acknowledged grant or revocation, which a list of leases must reflect `until` a time."""

    lease: int
    exists: bool
    until: float


class Leases:
    def __init__(self, member: Member) -> None:
        self._member = member
        self._ttl_min = math.ceil(MIN_TTL_ELECTIONS * member.election_seconds)
        self._last_change = _Change(0, False, 0.0)

    async def grant(self, call: Call, request: Any) -> Any:
        """Create a lease. Too small a TTL is raised to the minimum, as the response shows."""
        member = self._member
        ttl = max(request.TTL, self._ttl_min)
        # Chosen here, so that repeating the request cannot create a second lease.
        lease_id = request.ID or member.rng.getrandbits(62) | 1
        revision, granted, ttl = await member.execute(("lease_grant", lease_id, ttl))
        self._last_change = _Change(granted, True, trio.current_time() + ttl)
        return LeaseGrantResponse(header=member.header(revision), ID=granted, TTL=ttl)

    async def revoke(self, call: Call, request: Any) -> Any:
        if request.ID <= 0:
            raise LeaseNotFound
        (revision,) = await self._member.execute(("lease_revoke", request.ID))
        self._last_change = _Change(request.ID, False, math.inf)
        return LeaseRevokeResponse(header=self._member.header(revision))

    async def time_to_live(self, call: Call, request: Any) -> Any:
        member = self._member
        if request.ID <= 0:
            revision, left, granted, keys = await member.read("lease_time_to_live", 0, False)
        else:
            revision, left, granted, keys = await member.read(
                "lease_time_to_live", request.ID, request.keys
            )
        return LeaseTimeToLiveResponse(
            header=member.header(revision), ID=request.ID, TTL=left, grantedTTL=granted, keys=keys
        )

    async def leases(self, call: Call, request: Any) -> Any:
        revision, ids = await self._member.read_while_led("leases") or await self._local_leases()
        return LeaseLeasesResponse(
            header=self._member.header(revision), leases=[LeaseStatus(ID=each) for each in ids]
        )

    async def _local_leases(self) -> tuple[int, list[int]]:
        """List the leases without a quorum, unless that would undo an acknowledged change.

        Grants and revocations need not have a revision, so `Member.caught_up` does not cover them.
        """
        lease, exists, until = self._last_change
        revision, ids = await self._member.read(LOCAL_READ, ["leases"], near=True)
        if (lease in ids) != exists and trio.current_time() < until:
            raise no_leader()
        return revision, ids

    async def keep_alive(self, call: Call) -> None:
        """Handle renewals one by one. For a lease that does not exist, the response has TTL 0."""
        member = self._member
        while (request := await call.receive()) is not None:
            await member.identify(call)  # Its token may have expired since the stream began.
            revision = max(member.local.revision, member.revision)
            ttl = 0
            if request.ID > 0:
                try:
                    revision, ttl = await member.read("lease_keep_alive", request.ID)
                except LeaseNotFound:
                    ttl = 0
            header = member.header(revision)
            await call.send(LeaseKeepAliveResponse(header=header, ID=request.ID, TTL=ttl))
