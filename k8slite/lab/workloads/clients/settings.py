"""Checks the variables of a built-in client, which would silently ignore a mistake. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from k8slite.grammar.fields import Invalid, shown, unknown
from k8slite.lab.engines import ENGINES, engine_named
from k8slite.lab.engines.interface import ON

OFF: Final = ("", "0", "false", "no", "off")
SWITCHES: Final = ("CLIENT_TLS", *(name for e in ENGINES.values() for name in e.switches))
VARIABLES: Final = (
    "CLIENT_DATABASE", "CLIENT_HOST", "CLIENT_ISOLATION", "CLIENT_LEASE", "CLIENT_MEMBER_PORT",
    "CLIENT_PASSWORD", "CLIENT_PORT", "CLIENT_TIMEOUT", "CLIENT_TLS", "CLIENT_TLS_CERT",
    "CLIENT_TLS_KEY", "CLIENT_USER", *(name for e in ENGINES.values() for name in e.variables),
)  # fmt: skip


def check_settings(engine: str, env: Mapping[str, str]) -> None:
    """Raise Invalid for a misspelt variable or switch, such as CLIENT_SSL."""
    for name, value in env.items():
        if name.upper().startswith("CLIENT_") and name not in VARIABLES:
            raise Invalid(unknown("variable", name, VARIABLES), name)
        if name in SWITCHES and value.strip().lower() not in (*ON, *OFF):
            raise Invalid(f"must be true or false, not {shown(value)}", name)
    if env.get("CLIENT_TLS_CERT") and (reason := engine_named(engine).why_no_certificate):
        able = ", ".join(e.title for e in ENGINES.values() if not e.why_no_certificate)
        raise Invalid(f"applies only to {able}; {reason}", "CLIENT_TLS_CERT")
