"""Implements `raftkv auth`, `raftkv user` and `raftkv role`, with etcdctl's syntax."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Awaitable, Callable
from typing import Any

from raftkv.base.cli.credentials import read_password, utf8
from raftkv.base.cli.parser import UsageError
from raftkv.cli.output import json_bytes, text, write, write_json, write_table
from raftkv.cli.requests import Command, add_range, add_request, range_of
from raftkv.client import FROM_KEY, KvClient, Permission, prefix_end
from raftkv.client.users import KINDS


def add_commands(commands: Any) -> None:
    auth = _group(commands, "auth", "enable or disable authentication")
    _add_plain(auth, "enable", "require authentication for every request", KvClient.auth_enable)
    _add_plain(auth, "disable", "allow all requests without authentication", KvClient.auth_disable)
    add_request(auth, "status", "show whether authentication is enabled", _auth_status)
    _add_users(_group(commands, "user", "add, change and delete users"))
    _add_roles(_group(commands, "role", "add roles, and give them access to keys"))


def _group(commands: Any, name: str, what: str) -> Any:
    parser = commands.add_parser(name, help=what)
    return parser.add_subparsers(title="commands", metavar="COMMAND", required=True)


def _add_users(user: Any) -> None:
    for name, what, function in (
        ("add", "add a user", _add_user),
        ("passwd", "change a user's password", _change_password),
    ):
        parser = add_request(user, name, what, function)
        parser.set_defaults(prepare=_read_new_password, no_password=False)
        parser.add_argument(
            "name",
            type=utf8,
            metavar="NAME[:PASSWORD]",
            help="if the password is omitted, it is prompted for or read from standard input",
        )
        choice = parser.add_mutually_exclusive_group()
        choice.add_argument(
            "--new-user-password",
            type=utf8,
            metavar="PASSWORD",
            help="the password; with this flag, NAME may contain colons",
        )
        if name == "add":
            choice.add_argument(
                "--no-password",
                action="store_true",
                help="let this user authenticate only with a client certificate",
            )
    _add_plain(user, "delete", "delete a user", KvClient.user_delete, "user")
    _add_plain(user, "list", "list the users", KvClient.users)
    _add_plain(user, "get", "list the roles of a user", KvClient.user_roles, "user")
    _add_plain(
        user, "grant-role", "grant a role to a user", KvClient.user_grant_role, "user", "role"
    )
    _add_plain(
        user, "revoke-role", "revoke a role from a user", KvClient.user_revoke_role, "user", "role"
    )


def _add_roles(role: Any) -> None:
    _add_plain(role, "add", "add a role without permissions", KvClient.role_add, "role")
    _add_plain(role, "delete", "delete a role", KvClient.role_delete, "role")
    _add_plain(role, "list", "list the roles", KvClient.roles)
    _add_named(role, "get", "list the permissions of a role", _permissions, "role")
    grant = _add_named(role, "grant-permission", "give a role access to keys", _grant, "role")
    grant.add_argument("kind", choices=KINDS, help="the type of access to grant")
    add_range(grant)
    add_range(
        _add_named(role, "revoke-permission", "revoke a permission from a role", _revoke, "role")
    )


def _add_named(
    commands: Any, name: str, what: str, function: Command, *nouns: str
) -> argparse.ArgumentParser:
    """Add a command whose first arguments are the names of a user, a role, or both."""
    parser = add_request(commands, name, what, function)
    for noun in nouns:
        parser.add_argument(f"{noun}_name", type=utf8, metavar=noun.upper(), help=f"the {noun}")
    return parser


def _add_plain(
    commands: Any, name: str, what: str, method: Callable[..., Awaitable[Any]], *nouns: str
) -> None:
    """Add a command that passes names to a method of the client, and prints any that it returns."""

    async def run(kv: KvClient, arguments: argparse.Namespace) -> int:
        names = await method(kv, *(getattr(arguments, f"{noun}_name") for noun in nouns))
        if names is not None and arguments.output == "json":
            write_json(names)
        elif names:
            write("\n".join(names))
        return 0

    _add_named(commands, name, what, run, *nouns)


async def _auth_status(kv: KvClient, arguments: argparse.Namespace) -> int:
    enabled, revision = await kv.auth_status()
    if arguments.output == "json":
        write_json({"enabled": enabled, "revision": revision})
    else:
        write("enabled" if enabled else "disabled")
    return 0


def _read_new_password(arguments: argparse.Namespace) -> None:
    """Set `new_user_password`, before the timeout begins. Raises UsageError."""
    if arguments.no_password:
        return
    password = arguments.new_user_password
    if password is None:
        arguments.name, colon, password = arguments.name.partition(":")
        if not colon:
            password = read_password(f"New password of {arguments.name}: ")
            if sys.stdin.isatty() and read_password("Once more: ") != password:
                raise UsageError("the two passwords differ")
    if not password:
        raise UsageError("the password is empty")
    arguments.new_user_password = password


async def _add_user(kv: KvClient, arguments: argparse.Namespace) -> int:
    await kv.user_add(arguments.name, arguments.new_user_password)
    return 0


async def _change_password(kv: KvClient, arguments: argparse.Namespace) -> int:
    _, no_password = await kv.read(("user_get", arguments.name))
    if no_password:  # Like etcd, the store would accept the change and keep no password.
        raise UsageError(
            f"{arguments.name} was added with --no-password: delete it, and add it again"
        )
    await kv.user_change_password(arguments.name, arguments.new_user_password)
    return 0


async def _grant(kv: KvClient, arguments: argparse.Namespace) -> int:
    await kv.role_grant_permission(arguments.role_name, arguments.kind, *range_of(arguments))
    return 0


async def _revoke(kv: KvClient, arguments: argparse.Namespace) -> int:
    await kv.role_revoke_permission(arguments.role_name, *range_of(arguments))
    return 0


async def _permissions(kv: KvClient, arguments: argparse.Namespace) -> int:
    granted = await kv.role_permissions(arguments.role_name)
    if arguments.output == "json":
        write_json(
            [
                {"kind": kind, "key": json_bytes(key), "end": json_bytes(end) if end else None}
                for kind, key, end in granted
            ]
        )
    else:
        write_table(("ACCESS", "KEYS"), [(each.kind, _keys(each)) for each in granted])
    return 0


def _keys(permission: Permission) -> str:
    """The range, in the flags with which it is granted."""
    _, key, end = permission
    if end is None:
        return text(key)
    if end == FROM_KEY:
        return "'' --prefix" if key <= b"\0" else f"{text(key)} --from-key"
    return f"{text(key)} --prefix" if end == prefix_end(key) else f"{text(key)} --end {text(end)}"
