"""The replicated table of users and roles, with etcd's rules for changing it. Pure.

The leader checks writes (`permissions`) before it proposes them, and begins their log entry with
`["authorized", revision of this table]`. If the table has changed by the time the entry is applied,
every replica skips the entry, and the clients try again. So no write takes effect with a permission
that was revoked, and followers need not repeat the checks.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from raftkv import errors
from raftkv.base.kv.commands import Command
from raftkv.mvcc.commands import AUTHORIZED, FROM_KEY

ROOT: Final = "root"
READ, WRITE, READ_WRITE = range(3)


class Permission(NamedTuple):
    """Access to a range. `end` is empty for a single key. `kind` has etcd's numbers."""

    kind: int
    key: bytes
    end: bytes


class User(NamedTuple):
    """A user account.

    `password_revision`: the table's revision when the password was set. Tokens name it.
    """

    password_hash: bytes
    no_password: bool
    password_revision: int
    roles: tuple[str, ...] = ()


class AuthTable:
    """Users and roles by name. A method that raises an AuthError has changed nothing."""

    __slots__ = ("enabled", "revision", "roles", "secret", "users")

    def __init__(self) -> None:
        self.enabled = False
        self.revision = 1
        self.users: dict[str, User] = {}
        self.roles: dict[str, tuple[Permission, ...]] = {}
        self.secret = b""
        """The key with which members sign tokens. Backups leave it out."""

    @property
    def is_used(self) -> bool:
        return self.revision > 1 or bool(self.users or self.roles)

    def admits(self, first: Command) -> bool:
        """Whether to apply the log entry that begins with this command."""
        return not self.enabled or list(first) == [AUTHORIZED, self.revision]

    def enable(self, secret: bytes) -> None:
        if ROOT not in self.users:
            raise errors.RootUserNotFound
        if ROOT not in self.users[ROOT].roles:
            raise errors.RootRoleNotGranted
        self.enabled = True
        self.secret = self.secret or secret

    def disable(self) -> None:
        if self.enabled:
            self.enabled, self.secret = False, b""
            self.revision += 1

    # --- users ----------------------------------------------------------------------------------

    def user(self, name: str) -> User:
        if name not in self.users:
            raise errors.UserNotFound
        return self.users[name]

    def add_user(self, name: str, password_hash: bytes, no_password: bool) -> None:
        if not name:
            raise errors.UserEmpty
        if name in self.users:
            raise errors.UserExists
        self.revision += 1
        self.users[name] = User(password_hash, no_password, self.revision)

    def delete_user(self, name: str) -> None:
        if self.enabled and name == ROOT:
            raise errors.InvalidAuthManagement
        if self.users.pop(name, None) is None:
            raise errors.UserNotFound
        self.revision += 1

    def change_password(self, name: str, password_hash: bytes) -> None:
        user = self.user(name)
        self.revision += 1
        kept = b"" if user.no_password else password_hash
        self.users[name] = user._replace(password_hash=kept, password_revision=self.revision)

    def grant_role(self, name: str, role: str) -> None:
        user = self.user(name)
        if role != ROOT and role not in self.roles:
            raise errors.RoleNotFound
        if role not in user.roles:
            self.users[name] = user._replace(roles=tuple(sorted((*user.roles, role))))
            self.revision += 1

    def revoke_role(self, name: str, role: str) -> None:
        if self.enabled and name == role == ROOT:
            raise errors.InvalidAuthManagement
        if role not in self.user(name).roles:
            raise errors.RoleNotGranted
        self.users[name] = _without_role(self.users[name], role)
        self.revision += 1

    # --- roles ----------------------------------------------------------------------------------

    def permissions(self, role: str) -> tuple[Permission, ...]:
        if role not in self.roles:
            raise errors.RoleNotFound
        return self.roles[role]

    def effective_permissions(self, role: str) -> tuple[Permission, ...]:
        """Return a role's permissions. `root` has full access, whatever it was granted."""
        granted = self.permissions(role)
        return (Permission(READ_WRITE, b"", FROM_KEY),) if role == ROOT else granted

    def add_role(self, role: str) -> None:
        if not role:
            raise errors.RoleEmpty
        if role in self.roles:
            raise errors.RoleExists
        self.roles[role] = ()
        self.revision += 1

    def delete_role(self, role: str) -> None:
        if self.enabled and role == ROOT:
            raise errors.InvalidAuthManagement
        if self.roles.pop(role, None) is None:
            raise errors.RoleNotFound
        self.users = {name: _without_role(user, role) for name, user in self.users.items()}
        self.revision += 1

    def grant_permission(self, role: str, kind: int, key: bytes, end: bytes) -> None:
        """Add a permission, in place of any other for the same range."""
        is_empty = not key or (end not in (b"", FROM_KEY) and end <= key)
        if is_empty or kind not in (READ, WRITE, READ_WRITE):
            raise errors.InvalidAuthManagement
        by_range = {(each.key, each.end): each for each in self.permissions(role)}
        by_range[key, end] = Permission(kind, key, end)
        self.roles[role] = tuple(sorted(by_range.values(), key=lambda each: each.key))
        self.revision += 1

    def revoke_permission(self, role: str, key: bytes, end: bytes) -> None:
        kept = tuple(each for each in self.permissions(role) if (each.key, each.end) != (key, end))
        if kept == self.roles[role]:
            raise errors.PermissionNotGranted
        self.roles[role] = kept
        self.revision += 1

    # --- as part of a snapshot ------------------------------------------------------------------

    def dump(self, *, with_secret: bool) -> list[Any]:
        users = sorted(self.users.items())
        roles = sorted(self.roles.items())
        return [self.enabled, self.revision, self.secret if with_secret else b"", users, roles]

    @classmethod
    def load(cls, dumped: Sequence[Any]) -> AuthTable:
        table = cls()
        table.enabled, table.revision, table.secret, users, roles = dumped
        table.users = {name: User(*fields) for name, fields in users}
        table.roles = {name: tuple(Permission(*row) for row in rows) for name, rows in roles}
        return table


def _without_role(user: User, role: str) -> User:
    return user._replace(roles=tuple(each for each in user.roles if each != role))


CHANGES: Final[dict[str, Callable[..., None]]] = {
    "auth_enable": AuthTable.enable,
    "auth_disable": AuthTable.disable,
    "user_add": AuthTable.add_user,
    "user_delete": AuthTable.delete_user,
    "user_change_password": AuthTable.change_password,
    "user_grant_role": AuthTable.grant_role,
    "user_revoke_role": AuthTable.revoke_role,
    "role_add": AuthTable.add_role,
    "role_delete": AuthTable.delete_role,
    "role_grant_permission": AuthTable.grant_permission,
    "role_revoke_permission": AuthTable.revoke_permission,
}
"""The method for each command, which takes the command's arguments."""
