"""The Auth service: logins, users and roles. The member checks who may call what."""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import Any, Final

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.server_call import Call
from raftkv.base.grpc.service import Handler, Method
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.errors import AuthNotEnabled, NotCapable
from raftkv.etcd.member import Member


def _password(request: Any) -> str | bytes:
    """The password, or else the hash that the client has made of it. Raises GrpcError."""
    if request.password or not request.hashedPassword:
        return str(request.password)
    try:
        return base64.b64decode(request.hashedPassword, validate=True)
    except ValueError:
        raise GrpcError(Status.INVALID_ARGUMENT, "hashedPassword is not in base64") from None


def _add_user(request: Any) -> tuple[Any, ...]:
    no_password = request.options.no_password
    return "user_add", request.name, b"" if no_password else _password(request), no_password


def _grant_permission(request: Any) -> tuple[Any, ...]:
    if not request.HasField("perm"):
        raise GrpcError(Status.INVALID_ARGUMENT, "etcdserver: permission not given")
    given = request.perm
    return "role_grant_permission", request.name, given.permType, given.key, given.range_end


CHANGES: Final[dict[str, Callable[[Any], tuple[Any, ...]]]] = {
    "AuthEnable": lambda _: ("auth_enable",),
    "AuthDisable": lambda _: ("auth_disable",),
    "UserAdd": _add_user,
    "UserDelete": lambda r: ("user_delete", r.name),
    "UserChangePassword": lambda r: ("user_change_password", r.name, _password(r)),
    "UserGrantRole": lambda r: ("user_grant_role", r.user, r.role),
    "UserRevokeRole": lambda r: ("user_revoke_role", r.name, r.role),
    "RoleAdd": lambda r: ("role_add", r.name),
    "RoleDelete": lambda r: ("role_delete", r.role),
    "RoleGrantPermission": _grant_permission,
    "RoleRevokePermission": lambda r: ("role_revoke_permission", r.role, r.key, r.range_end),
}
"""For each method, what makes the store's request from etcd's."""


def auth_methods(member: Member) -> dict[str, Method]:
    service = Auth(member)
    handlers: dict[str, Handler] = {
        "Authenticate": service.log_in,
        "AuthStatus": service.status,
        "UserGet": service.user,
        "UserList": service.users,
        "RoleGet": service.role,
        "RoleList": service.roles,
        **{name: service.change(translate) for name, translate in CHANGES.items()},
    }
    return {
        f"/etcdserverpb.Auth/{name}": Method(
            MESSAGES[f"Auth{name.removeprefix('Auth')}Request"], member.led(handler)
        )
        for name, handler in handlers.items()
    }


class Auth:
    def __init__(self, member: Member) -> None:
        self._member = member

    def change(self, translate: Callable[[Any], tuple[Any, ...]]) -> Handler:
        async def handle(call: Call, request: Any) -> Any:
            revision, enabled, auth_revision = await self._member.write(*translate(request))
            await self._member.wait_users(enabled, auth_revision)
            return MESSAGES["AuthChangeResponse"](header=self._member.header(revision))

        return handle

    async def log_in(self, call: Call, request: Any) -> Any:
        try:
            (token,) = await self._member.read("authenticate", request.name, request.password)
        except NotCapable:
            if self._member.local.auth_enabled:
                raise
            raise AuthNotEnabled from None  # The leader is of release 1.0, which has no users.
        return self._response("AuthenticateResponse", token=token)

    async def status(self, call: Call, request: Any) -> Any:
        try:
            enabled, revision = await self._member.read("auth_status")
        except NotCapable:  # The leader is of release 1.0.
            enabled, revision = False, 1
        return self._response("AuthStatusResponse", enabled=enabled, authRevision=revision)

    async def user(self, call: Call, request: Any) -> Any:
        roles, _ = await self._member.read("user_get", request.name)
        return self._response("AuthUserGetResponse", roles=roles)

    async def users(self, call: Call, request: Any) -> Any:
        (users,) = await self._member.read("user_list")
        return self._response("AuthUserListResponse", users=users)

    async def role(self, call: Call, request: Any) -> Any:
        (rows,) = await self._member.read("role_get", request.role)
        granted = [{"permType": kind, "key": key, "range_end": end} for kind, key, end in rows]
        return self._response("AuthRoleGetResponse", perm=granted)

    async def roles(self, call: Call, request: Any) -> Any:
        (roles,) = await self._member.read("role_list")
        return self._response("AuthRoleListResponse", roles=roles)

    def _response(self, message: str, **fields: Any) -> Any:
        return MESSAGES[message](header=self._member.header(self._member.local.revision), **fields)
