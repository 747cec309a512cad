"""Checks the variables of a built-in client, which would silently ignore a mistake. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from k8slite.grammar.fields import Invalid, shown, unknown

ON: Final = ("1", "true", "yes", "on")
OFF: Final = ("", "0", "false", "no", "off")
SWITCHES: Final = ("CLIENT_SENTINEL", "CLIENT_SKIP_REPLICAS", "CLIENT_TLS")
VARIABLES: Final = (
    *SWITCHES, "CLIENT_DATABASE", "CLIENT_HOST", "CLIENT_ISOLATION", "CLIENT_LEASE",
    "CLIENT_MASTER", "CLIENT_MEMBER_PORT", "CLIENT_PASSWORD", "CLIENT_PORT", "CLIENT_READS",
    "CLIENT_REPLICAS", "CLIENT_SENTINEL_PASSWORD", "CLIENT_SENTINEL_USER", "CLIENT_TIMEOUT",
    "CLIENT_TLS_CERT", "CLIENT_TLS_KEY", "CLIENT_USER",
)  # fmt: skip


def is_on(env: Mapping[str, str], name: str) -> bool:
    return env.get(name, "").strip().lower() in ON


def check_settings(engine: str, env: Mapping[str, str]) -> None:
    """Raise Invalid for a misspelt variable or switch, such as CLIENT_SSL."""
    for name, value in env.items():
        if name.upper().startswith("CLIENT_") and name not in VARIABLES:
            raise Invalid(unknown("variable", name, VARIABLES), name)
        if name in SWITCHES and value.strip().lower() not in (*ON, *OFF):
            raise Invalid(f"must be true or false, not {shown(value)}", name)
    if engine in ("mysql", "postgresql") and env.get("CLIENT_TLS_CERT"):
        advice = "for PostgreSQL, set PGSSLCERT and PGSSLKEY"
        raise Invalid(f"applies only to Redis and etcd; {advice}", "CLIENT_TLS_CERT")
