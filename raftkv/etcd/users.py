"""The gateway's paths for users and roles. `auth` has their methods."""

from __future__ import annotations

from typing import Final

USER_ROUTES: Final = (
    "auth/enable:AuthEnable auth/disable:AuthDisable auth/user/add:UserAdd auth/user/get:UserGet "
    "auth/user/list:UserList auth/user/delete:UserDelete auth/user/changepw:UserChangePassword "
    "auth/user/grant:UserGrantRole auth/user/revoke:UserRevokeRole auth/role/add:RoleAdd "
    "auth/role/get:RoleGet auth/role/list:RoleList auth/role/delete:RoleDelete "
    "auth/role/grant:RoleGrantPermission auth/role/revoke:RoleRevokePermission"
)
"""Each path of the JSON gateway with its method."""
