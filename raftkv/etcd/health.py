"""The gRPC health service. A member is healthy while it knows a leader."""

from __future__ import annotations

from typing import Any, Final

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import GrpcError, Status
from raftkv.base.grpc.server import Call
from raftkv.base.grpc.service import Method
from raftkv.etcd.member import Member

__all__ = ["health_methods"]

SERVING: Final = 1
NOT_SERVING: Final = 2
SERVICE_UNKNOWN: Final = 3
LOOK_SECONDS: Final = 0.25
HealthCheckResponse: Final = MESSAGES["HealthCheckResponse"]


def health_methods(member: Member, services: frozenset[str]) -> dict[str, Method]:
    """`services`: the valid names. The empty name stands for the whole member."""
    request = MESSAGES["HealthCheckRequest"]

    def state(service: str) -> int:
        if service and service not in services:
            return SERVICE_UNKNOWN
        return SERVING if member.local.leader else NOT_SERVING

    async def check(call: Call, request: Any) -> Any:
        found = state(request.service)
        if found == SERVICE_UNKNOWN:
            raise GrpcError(Status.NOT_FOUND, "unknown service")
        return HealthCheckResponse(status=found)

    async def watch(call: Call) -> None:
        """Send the state now and whenever it changes."""
        asked = await call.receive()
        told = 0
        while asked is not None:
            found = state(asked.service)
            if found != told:
                told = found
                await call.send(HealthCheckResponse(status=found))
            await trio.sleep(LOOK_SECONDS)

    return {
        "/grpc.health.v1.Health/Check": Method(request, check),
        "/grpc.health.v1.Health/Watch": Method(request, watch, streams=True),
    }
