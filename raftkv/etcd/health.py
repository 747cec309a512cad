"""The gRPC health service.

As in etcd, a member is healthy once it serves, also without a leader. Otherwise a liveness probe
would restart all survivors of a lost quorum.
"""

from __future__ import annotations

from typing import Any, Final

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.server_call import Call
from raftkv.base.grpc.service import Method
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.etcd.member import Member

SERVING: Final = 1
SERVICE_UNKNOWN: Final = 3
HealthCheckResponse: Final = MESSAGES["HealthCheckResponse"]


def health_methods(member: Member, services: frozenset[str]) -> dict[str, Method]:
    """The health methods, by path. `services`: the names that may be asked for, besides ""."""
    request = MESSAGES["HealthCheckRequest"]

    def state(service: str) -> int:
        return SERVICE_UNKNOWN if service and service not in services else SERVING

    async def check(call: Call, request: Any) -> Any:
        found = state(request.service)
        if found == SERVICE_UNKNOWN:
            raise GrpcError(Status.NOT_FOUND, "unknown service")
        return HealthCheckResponse(status=found)

    async def watch(call: Call) -> None:
        """Send the state, which never changes."""
        if (asked := await call.receive()) is not None:
            await call.send(HealthCheckResponse(status=state(asked.service)))
            await trio.sleep_forever()

    return {
        "/grpc.health.v1.Health/Check": Method(request, check),
        "/grpc.health.v1.Health/Watch": Method(request, watch, streams=True),
    }
