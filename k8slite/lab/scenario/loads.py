"""The loads of a scenario, as values. Pure."""

from __future__ import annotations

from typing import ClassVar, Final, TypeAlias

import attrs

from k8slite.lab.base.command_field import COMMAND, Command
from k8slite.lab.base.fields import (
    PERCENT,
    POSITIVE_DURATION,
    integer,
    matching,
    number,
    one_of,
    option,
    record,
)

__all__ = ["LOAD", "NAME", "ApiLoad", "CommandLoad", "HttpLoad", "Load", "StoreLoad"]

_LABEL: Final = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
NAME: Final = matching(
    r"[A-Za-z0-9][-_.A-Za-z0-9]{0,99}", "a name of letters, digits, dashes and dots"
)
RATE: Final = number(0.01, 100_000)
_NAME_HELP: Final = "its name in `expect` and in the report (default: its kind)"
_TIMEOUT_HELP: Final = "how long a request waits for its turn, and then for its answer"


@attrs.frozen(kw_only=True)
class ApiLoad:
    """Writes, reads and a watch of ConfigMaps, through the API."""

    kind: ClassVar[str] = "api"
    name: str = option(NAME, _NAME_HELP, "api")
    rate: float = option(RATE, "requests per second (default: 20)", 20.0)
    reads: float = option(PERCENT, "the share of reads (default: 40%)", 0.4)
    keys: int = option(integer(1, 10_000), "the number of objects (default: by the rate)", 0)
    timeout: float = option(POSITIVE_DURATION, f"{_TIMEOUT_HELP} (default: 5s)", 5.0)


@attrs.frozen(kw_only=True)
class StoreLoad:
    """Writes, reads and a watch of keys, directly at the store."""

    kind: ClassVar[str] = "store"
    name: str = option(NAME, _NAME_HELP, "store")
    rate: float = option(RATE, "requests per second (default: 20)", 20.0)
    reads: float = option(PERCENT, "the share of reads (default: 40%)", 0.4)
    keys: int = option(integer(1, 10_000), "the number of keys (default: by the rate)", 0)
    timeout: float = option(POSITIVE_DURATION, f"{_TIMEOUT_HELP} (default: 5s)", 5.0)


@attrs.frozen(kw_only=True)
class HttpLoad:
    """GET requests to a Service, each on a new connection. A status from 400 on is an error."""

    kind: ClassVar[str] = "http"
    name: str = option(NAME, _NAME_HELP, "http")
    service: str = option(
        matching(f"({_LABEL}/)?{_LABEL}(:{_LABEL})?", "a Service such as default/web or web:8080"),
        "the Service, as NAMESPACE/NAME or NAMESPACE/NAME:PORT",
    )
    path: str = option(matching(r"/.*", "a path that starts with /"), "default: /", "/")
    rate: float = option(RATE, "requests per second (default: 20)", 20.0)
    timeout: float = option(POSITIVE_DURATION, f"{_TIMEOUT_HELP} (default: 5s)", 5.0)


@attrs.frozen(kw_only=True)
class CommandLoad:
    """A command of your own, started again and again. An exit code other than 0 is an error."""

    kind: ClassVar[str] = "command"
    name: str = option(NAME, _NAME_HELP, "command")
    run: Command = option(COMMAND, "a line for the shell, or a list of words")
    rate: float = option(number(0.01, 100), "starts per second (default: 1)", 1.0)
    timeout: float = option(POSITIVE_DURATION, f"{_TIMEOUT_HELP} (default: 10s)", 10.0)


Load: TypeAlias = ApiLoad | StoreLoad | HttpLoad | CommandLoad

LOAD: Final = one_of(
    "load",
    {
        "api": record(ApiLoad),
        "store": record(StoreLoad),
        "http": record(HttpLoad, short="service"),
        "command": record(CommandLoad, short="run"),
    },
    lambda load: load.kind,
)
