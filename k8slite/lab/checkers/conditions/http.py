"""Checks the status and body of an HTTP response (`http` in `expect`)."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence
from typing import Any, Final
from urllib.parse import urlsplit

from attrs import frozen

from k8slite.grammar.fields import TEXT, Invalid, Type, integer, matching, option, shown
from k8slite.lab.checkers.conditions.condition import Condition
from k8slite.lab.journal import Op, Probe
from k8slite.lab.journal.causes import reply_to
from k8slite.lab.journal.replies import error_text


def _read_url(value: Any) -> str:
    text: str = TEXT.read(value)
    with contextlib.suppress(ValueError):
        url = urlsplit(text)
        plain = re.fullmatch("https?://[!-~]+", text) and "@" not in url.netloc
        if plain and url.hostname and url.port != 0:
            return text
    raise Invalid(f"must be a URL such as http://localhost:8080/healthz, not {shown(value)}")


_URL: Final = Type(_read_url, {"type": "string", "pattern": "^https?://"})


@frozen(kw_only=True)
class HttpProbe(Condition):
    """A GET of a Service or a URL succeeds."""

    kind = "http"
    short = "service"
    usual_seconds = 0.0
    service: str = option(
        matching(
            r"([a-z0-9-]+/)?[a-z0-9-]+(:[a-z0-9-]+)?", "NAMESPACE/NAME or NAMESPACE/NAME:PORT"
        ),
        "a Service, as NAMESPACE/NAME or NAMESPACE/NAME:PORT",
        "",
    )
    path: str = option(
        matching(r"/[!-~]*", "a path such as /healthz"), "the path to request from the Service", "/"
    )
    url: str = option(_URL, "a URL, instead of a Service", "")
    status: int | None = option(
        integer(100, 599), "the expected HTTP status (default: 200 to 399)", None, is_criterion=True
    )
    contains: str = option(TEXT, "text that the body must contain", "", is_criterion=True)

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        if bool(self.service) == bool(self.url):
            raise Invalid("needs either a service or a url")
        if self.url and self.path != "/":
            raise Invalid("put the path in the url", "path")

    def _requests(self, probes: Sequence[Probe]) -> Sequence[Op]:
        name = self.service.partition(":")[0]
        service = name if "/" in name else f"default/{name}"
        requests = []
        for probe in probes if name else ():
            request = Op(probe.began or probe.t, probe.t, probe.t, service, "request", "fail")
            requests.append(request._replace(error=error_text(probe.seen, reply_to(probe))))
        return requests

    @property
    def sees_data(self) -> bool:
        return bool(self.contains)

    @property
    def description(self) -> str:
        return f"GET {self.url or self.service + self.path}"
