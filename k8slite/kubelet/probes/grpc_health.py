"""gRPC probes: calls the container's standard health service.

https://github.com/grpc/grpc/blob/master/doc/health-checking.md
"""

from __future__ import annotations

from typing import Final

import trio

from raftkv.base.grpc.channel import open_channel, tcp
from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.schema import load_messages
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.host import Address, Net

MESSAGES: Final = load_messages(
    "grpc.health.v1",
    """
HealthCheckRequest: service=1 string
HealthCheckResponse: status=1 int32
""",
)
CHECK: Final = Method("/grpc.health.v1.Health/Check", MESSAGES["HealthCheckResponse"])
SERVING: Final = 1
STATUSES: Final = {0: "UNKNOWN", SERVING: "SERVING", 2: "NOT_SERVING", 3: "SERVICE_UNKNOWN"}
NOT_THERE: Final = (
    "error: this server does not implement the grpc health protocol (grpc.health.v1.Health): "
)


async def ask_health(
    net: Net, address: Address, service: str, seconds: float, user_agent: str
) -> tuple[bool, str]:
    """Run a gRPC health check.

    Returns whether the service is serving, and a message. Does not raise if the call fails.
    """
    request = MESSAGES["HealthCheckRequest"](service=service)
    try:
        with trio.fail_after(seconds):
            async with open_channel(
                tcp(net, address), authority=str(address), user_agent=user_agent
            ) as channel:
                status = (await channel.unary(CHECK, request)).status
    except trio.TooSlowError:
        return False, f"timeout: health rpc did not complete within {seconds:g}s"
    except GrpcError as error:
        if error.status is Status.UNIMPLEMENTED:
            return False, NOT_THERE + error.message
        if error.status is Status.UNAVAILABLE:
            where = f'"{address}" within {seconds:g}s'
            return False, f"timeout: failed to connect service {where}: {error}"
        return False, f"error: health rpc probe failed: {error}"
    if status != SERVING:
        return False, f'service unhealthy (responded with "{STATUSES.get(status, status)}")'
    return True, "service healthy"
