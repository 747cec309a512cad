"""The gateway's paths for users and roles. `auth` has their methods."""

from __future__ import annotations

from typing import Any, Final

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import GrpcError, Status
from raftkv.base.grpc.service import Method

__all__ = ["NO_USERS", "USER_ROUTES", "user_methods"]

NO_USERS: Final = (
    "raftkv has no users and roles: to restrict access, require client certificates with "
    "--trusted-ca-file"
)
USER_ROUTES: Final = (
    "auth/enable:AuthEnable auth/disable:AuthDisable auth/user/add:UserAdd auth/user/get:UserGet "
    "auth/user/list:UserList auth/user/delete:UserDelete auth/user/changepw:UserChangePassword "
    "auth/user/grant:UserGrantRole auth/user/revoke:UserRevokeRole auth/role/add:RoleAdd "
    "auth/role/get:RoleGet auth/role/list:RoleList auth/role/delete:RoleDelete "
    "auth/role/grant:RoleGrantPermission auth/role/revoke:RoleRevokePermission"
)
"""Each path of the JSON gateway with its method."""


def user_methods() -> dict[str, Method]:
    """Build methods that reject every request with `NO_USERS`. Kept for release 1.0 callers."""

    async def refuse(call: Any, request: Any) -> Any:
        raise GrpcError(Status.UNIMPLEMENTED, NO_USERS)

    # Any request can be read as a message without fields.
    method = Method(MESSAGES["AuthStatusRequest"], refuse)
    return {f"/etcdserverpb.Auth/{each.partition(':')[2]}": method for each in USER_ROUTES.split()}
