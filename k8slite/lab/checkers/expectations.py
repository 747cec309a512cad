"""The entries of a scenario's `expect`: limits, conditions and expected outages. Pure.

Limits are measured on the operations of the loads. Conditions are looked at while the run goes on,
and each look is recorded. docs/checks.md describes them for users.
"""

from __future__ import annotations

import contextlib
import re
import textwrap
from collections.abc import Mapping
from typing import Any, ClassVar, Final
from urllib.parse import urlsplit

from attrs import frozen

from k8slite.api.selectors import parse_labels
from k8slite.api.tables.json_path import is_supported
from k8slite.lab.base.command_field import COMMAND, Command, command_text
from k8slite.lab.base.fields import (
    BOOLEAN,
    DURATION,
    PERCENT,
    POSITIVE_DURATION,
    TEXT,
    Invalid,
    Type,
    choice,
    integer,
    matching,
    one_of,
    option,
    record,
    shown,
)

__all__ = [
    "CONDITIONS", "EXPECTATION", "EXPECTATIONS", "CommandProbe", "Condition", "Errors",
    "Expectation", "FailoverTime", "HttpProbe", "Latency", "ObjectState", "Outage", "Recovery",
    "Span", "Window", "WriteGap",
]  # fmt: skip


@frozen(kw_only=True)
class Span:
    """The time of a fault, or a time counted from the first step."""

    fault: str = option(TEXT, "the name or the kind of a fault", "")
    start: float = option(DURATION, "the time since the first step", 0.0, key="from")
    stop: float | None = option(DURATION, "the time since the first step", None, key="to")

    def __attrs_post_init__(self) -> None:
        if self.fault and (self.start or self.stop is not None):
            raise Invalid("give either a fault, or from and to", "fault")
        if self.stop is not None and self.stop <= self.start:
            raise Invalid("must be later than from", "to")


Window = str | Span
_WORDS: Final = choice("before", "during", "after", "always")
_SPAN: Final = record(Span)
WINDOW: Final = Type(
    lambda value: (_SPAN if isinstance(value, Mapping) else _WORDS).read(value),
    {"anyOf": [_WORDS.schema, _SPAN.schema]},
    lambda window: window if isinstance(window, str) else _SPAN.write(window),
)
_WHEN: Final = "before, during or after the faults, always, {fault: NAME} or {from: 2s, to: 8s}"


def _read_scalar(value: Any) -> str:
    if not isinstance(value, str | int | float):
        raise Invalid(f"must be text, a number, true or false, not {shown(value)}")
    return str(value).lower() if isinstance(value, bool) else str(value)


def _read_url(value: Any) -> str:
    text: str = TEXT.read(value)
    with contextlib.suppress(ValueError):
        url = urlsplit(text)
        plain = re.fullmatch("https?://[!-~]+", text) and "@" not in url.netloc
        if plain and url.hostname and url.port != 0:
            return text
    raise Invalid(f"must be a URL such as http://localhost:8080/healthz, not {shown(value)}")


_URL: Final = Type(_read_url, {"type": "string", "pattern": "^https?://"})
_SCALAR: Final = Type(_read_scalar, {"type": ["string", "number", "boolean"]})


@frozen(kw_only=True)
class Expectation:
    """What all entries have."""

    kind: ClassVar[str]
    name: str = option(TEXT, "the name of this check in the verdict", "")
    window: Window = option(WINDOW, _WHEN, "always")


@frozen(kw_only=True)
class Limit(Expectation):
    """An entry that is measured on the operations of a load."""

    load: str = option(TEXT, "the name or the kind of a load; by default each load", "")


@frozen(kw_only=True)
class WriteGap(Limit):
    """Limits the longest time without an acknowledged write."""

    kind: ClassVar[str] = "writeGap"
    longest: float = option(POSITIVE_DURATION, "the longest time without a write", key="max")


@frozen(kw_only=True)
class Recovery(Limit):
    """Limits the time from the end of a fault until the cluster is healthy and requests succeed."""

    kind: ClassVar[str] = "recovery"
    longest: float = option(POSITIVE_DURATION, "the longest time to recover", key="max")


@frozen(kw_only=True)
class FailoverTime(Expectation):
    """Limits the time from the loss of a leader until its successor works."""

    kind: ClassVar[str] = "failover"
    longest: float = option(POSITIVE_DURATION, "the longest time of a failover", key="max")
    of: str = option(TEXT, "raft, scheduler, controller-manager or a Lease, NAMESPACE/NAME", "raft")


@frozen(kw_only=True)
class Latency(Limit):
    """Limits the latency of requests, counted from when they were due."""

    kind: ClassVar[str] = "latency"
    p50: float | None = option(POSITIVE_DURATION, "the limit of the median", None)
    p90: float | None = option(POSITIVE_DURATION, "the limit for 90% of the requests", None)
    p95: float | None = option(POSITIVE_DURATION, "the limit for 95% of the requests", None)
    p99: float | None = option(POSITIVE_DURATION, "the limit for 99% of the requests", None)
    p999: float | None = option(POSITIVE_DURATION, "the limit for 99.9% of the requests", None)
    longest: float | None = option(POSITIVE_DURATION, "the limit for all requests", None, key="max")

    def __attrs_post_init__(self) -> None:
        if not self.quantiles:
            raise Invalid("needs a limit: p50, p90, p95, p99, p999 or max")

    @property
    def quantiles(self) -> list[tuple[str, float, float]]:
        """The name, the quantile and the limit of each limit that is given."""
        names = ("p50", "p90", "p95", "p99", "p999", "max")
        limits = (self.p50, self.p90, self.p95, self.p99, self.p999, self.longest)
        rows = zip(names, (0.5, 0.9, 0.95, 0.99, 0.999, 1.0), limits, strict=True)
        return [(name, quantile, limit) for name, quantile, limit in rows if limit is not None]


@frozen(kw_only=True)
class Errors(Limit):
    """Limits the share of requests that failed or got no answer."""

    kind: ClassVar[str] = "errors"
    share: float = option(PERCENT, "the largest share, such as 1%", key="max")


@frozen(kw_only=True)
class Outage(Limit):
    """Declares an outage as expected: other entries leave its time out."""

    kind: ClassVar[str] = "outage"
    window: Window = option(WINDOW, _WHEN, "during")
    grace: float = option(DURATION, "for how long it may go on after its window", 5.0)


@frozen(kw_only=True)
class Condition(Expectation):
    """An entry that is looked at again and again.

    It must hold at every look in its window. In the window `after` it must come to hold.
    """

    window: Window = option(WINDOW, _WHEN, "after")
    sometimes: bool = option(BOOLEAN, "whether one good look in the window is enough", False)
    every: float = option(POSITIVE_DURATION, "the time between two looks", 0.5)
    timeout: float = option(POSITIVE_DURATION, "the longest time of one look", 10.0)
    within: float = option(DURATION, "in the window after: how long to wait until it holds", 30.0)

    @property
    def subject(self) -> str:
        """What is looked at, for messages."""
        raise NotImplementedError


@frozen(kw_only=True)
class ObjectState(Condition):
    """Objects are in a state. Without further fields they must exist."""

    kind: ClassVar[str] = "object"
    ref: str = option(
        matching(r"[A-Za-z][\w.-]*(/[^/\s]+)?", "KIND/NAME, or KIND with a selector"),
        "as for kubectl: deployment/web, or pods with a selector",
    )
    namespace: str = option(matching(r"[a-z0-9-]+", "a namespace"), "its namespace", "default")
    selector: str = option(TEXT, "labels, such as app=web", "")
    condition: str = option(TEXT, "a condition of its status: Available, or Ready=False", "")
    path: str = option(TEXT, "a JSONPath, such as .status.readyReplicas", "", key="jsonPath")
    equals: str | None = option(_SCALAR, "the value at jsonPath", None)
    at_least: int | None = option(integer(0, 10**9), "the least value at jsonPath", None)
    count: int | None = option(integer(0, 10**6), "how many objects must be in the state", None)
    absent: bool = option(BOOLEAN, "whether there must be no such object", False)

    def __attrs_post_init__(self) -> None:
        if self.selector and "/" in self.ref:
            raise Invalid("give either a name in ref or a selector", "selector")
        try:
            parse_labels(self.selector)
        except ValueError as error:
            raise Invalid(str(error), "selector") from None
        if self.path and not is_supported(self.path):
            raise Invalid(f"must be a JSONPath such as .status.phase, not {self.path}", "jsonPath")
        if not self.path and (self.equals is not None or self.at_least is not None):
            raise Invalid("'jsonPath' is missing: the field to compare")
        if self.absent and (self.condition or self.path or self.count is not None):
            raise Invalid("an absent object has no condition, field or count", "absent")

    @property
    def subject(self) -> str:
        return f"{self.ref} -l {self.selector}" if self.selector else self.ref


@frozen(kw_only=True)
class HttpProbe(Condition):
    """A GET of a Service or a URL succeeds."""

    kind: ClassVar[str] = "http"
    service: str = option(
        matching(r"([a-z0-9-]+/)?[a-z0-9-]+(:[a-z0-9-]+)?", "NAMESPACE/NAME, perhaps with :PORT"),
        "a Service, as NAMESPACE/NAME or NAMESPACE/NAME:PORT",
        "",
    )
    path: str = option(matching(r"/[!-~]*", "a path such as /healthz"), "a path of it", "/")
    url: str = option(_URL, "a URL, instead of a Service", "")
    status: int | None = option(integer(100, 599), "the status; by default 200 to 399", None)
    contains: str = option(TEXT, "text that the body must contain", "")

    def __attrs_post_init__(self) -> None:
        if bool(self.service) == bool(self.url):
            raise Invalid("needs either a service or a url")
        if self.url and self.path != "/":
            raise Invalid("write the path into the url", "path")

    @property
    def subject(self) -> str:
        return f"GET {self.url or self.service + self.path}"


@frozen(kw_only=True)
class CommandProbe(Condition):
    """A command succeeds. It runs beside the scenario's file, with the cluster's KUBECONFIG."""

    kind: ClassVar[str] = "command"
    run: Command = option(COMMAND, "a line for the shell, or a list of words")
    exit_code: int = option(integer(0, 255), "its exit code", 0)
    contains: str = option(TEXT, "text that its output must contain", "")
    every: float = option(POSITIVE_DURATION, "the time between two looks", 2.0)

    @property
    def subject(self) -> str:
        return f"`{textwrap.shorten(command_text(self.run), 60, placeholder=' ...')}`"


CONDITIONS: Final[Mapping[str, Type]] = {
    ObjectState.kind: record(ObjectState, short="ref"),
    HttpProbe.kind: record(HttpProbe, short="service"),
    CommandProbe.kind: record(CommandProbe, short="run"),
}
EXPECTATIONS: Final[Mapping[str, Type]] = {
    WriteGap.kind: record(WriteGap, short="max"),
    Recovery.kind: record(Recovery, short="max"),
    FailoverTime.kind: record(FailoverTime, short="max"),
    Latency.kind: record(Latency),
    Errors.kind: record(Errors, short="max"),
    Outage.kind: record(Outage),
    **CONDITIONS,
}
EXPECTATION: Final = one_of("expectation", EXPECTATIONS, lambda value: value.kind)
"""One entry of `expect`."""
