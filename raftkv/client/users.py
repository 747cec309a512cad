"""Client methods for managing users and roles."""

from __future__ import annotations

from typing import Final, Literal, NamedTuple

from raftkv.client.router import Router

Kind = Literal["read", "write", "readwrite"]
KINDS: Final[tuple[Kind, ...]] = ("read", "write", "readwrite")


class Permission(NamedTuple):
    """A role's access to the keys in [key, end), or to `key` alone if `end` is None."""

    kind: Kind
    key: bytes
    end: bytes | None


class UserRequests(Router):
    """The user and role management methods of `KvClient`.

    Once auth is enabled they require the `root` role, except for reading one's own user and roles.
    They raise AuthError, and changes can also raise UnknownOutcome.
    """

    async def auth_enable(self) -> None:
        """Enable authentication. The `root` user must exist and have the `root` role."""
        await self.write(("auth_enable",))

    async def auth_disable(self) -> None:
        """Allow everybody everything. Users and roles are kept."""
        await self.write(("auth_disable",))

    async def auth_status(self) -> tuple[bool, int]:
        """Return whether users are enabled, and the revision of users and roles."""
        enabled, revision = await self.read(("auth_status",))
        return enabled, revision

    async def user_add(self, user: str, password: str | None) -> None:
        """Add a user. Without a password, it can only be named by a certificate."""
        await self.write(
            ("user_add", user, b"" if password is None else password, password is None)
        )

    async def user_delete(self, user: str) -> None:
        """Delete a user, and end its tokens."""
        await self.write(("user_delete", user))

    async def user_change_password(self, user: str, password: str) -> None:
        """Set another password, and end the user's tokens."""
        await self.write(("user_change_password", user, password))

    async def user_grant_role(self, user: str, role: str) -> None:
        """Grant a role to a user. The `root` role does not have to be created first."""
        await self.write(("user_grant_role", user, role))

    async def user_revoke_role(self, user: str, role: str) -> None:
        """Revoke a role from a user."""
        await self.write(("user_revoke_role", user, role))

    async def users(self) -> list[str]:
        """Return the names of all users."""
        return list((await self.read(("user_list",)))[0])

    async def user_roles(self, user: str) -> list[str]:
        """Return the names of a user's roles."""
        return list((await self.read(("user_get", user)))[0])

    async def role_add(self, role: str) -> None:
        """Add a role without permissions."""
        await self.write(("role_add", role))

    async def role_delete(self, role: str) -> None:
        """Delete a role, and take it from all users."""
        await self.write(("role_delete", role))

    async def role_grant_permission(
        self, role: str, kind: Kind, key: bytes, end: bytes | None = None
    ) -> None:
        """Grant a role `read`, `write` or `readwrite` access to a key or to [key, end)."""
        if kind not in KINDS:
            raise ValueError(f"{kind!r} is none of {', '.join(KINDS)}")
        await self.write(("role_grant_permission", role, KINDS.index(kind), key, end or b""))

    async def role_revoke_permission(self, role: str, key: bytes, end: bytes | None = None) -> None:
        """Revoke a role's permission for exactly this key or range."""
        await self.write(("role_revoke_permission", role, key, end or b""))

    async def roles(self) -> list[str]:
        """Return the names of all roles."""
        return list((await self.read(("role_list",)))[0])

    async def role_permissions(self, role: str) -> list[Permission]:
        """List a role's permissions, sorted by key."""
        (rows,) = await self.read(("role_get", role))
        return [Permission(KINDS[kind], key, end or None) for kind, key, end in rows]
