"""How a request ended, as typed values that suit HTTP, HTTPS and gRPC. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum
from functools import lru_cache
from typing import Any, Final, NamedTuple

GRPC_UNAVAILABLE: Final = 14
GRPC_CLIENT_ERRORS: Final = (3, 5, 6, 7, 9, 11, 12, 16)
"""The gRPC codes that blame the request, such as INVALID_ARGUMENT and UNIMPLEMENTED."""


class Failure(StrEnum):
    """Why a request failed."""

    NOT_SENT = "notSent"
    """Its turn never came, because earlier requests were still waiting."""
    TIMEOUT = "timeout"
    REFUSED = "refused"
    REROUTED = "rerouted"
    """The proxy first chose a pod that was gone."""
    LOST = "lost"
    """The connection or stream ended before the response was complete."""
    TLS = "tls"
    """The server did not agree to a TLS session."""
    STATUS = "status"
    """The server responded, but not with an expected status."""
    OTHER = "other"


class Reply(NamedTuple):
    """The result of a request. Read it from `Op.reply`."""

    failure: Failure | None = None
    status: int | None = None
    """The HTTP status, also of a success. A response with a gRPC status has none."""
    grpc_status: int | None = None

    @property
    def is_unavailable(self) -> bool:
        """Whether the server said that it cannot serve now, as it may while it shuts down."""
        return self.status == 503 or self.grpc_status == GRPC_UNAVAILABLE

    @property
    def blames_request(self) -> bool:
        """Whether the server works, but did not accept the request."""
        is_below_500 = self.status is not None and self.status < 500
        is_client_error = is_below_500 or self.grpc_status in GRPC_CLIENT_ERRORS
        return self.failure is Failure.STATUS and is_client_error


class ErrorText(str):
    """The `error` of an `Op`, which carries its `Reply` because an `Op` cannot gain fields."""

    __slots__ = ("reply",)
    reply: Reply


@lru_cache(maxsize=1024)
def error_text(text: str, reply: Reply) -> ErrorText:
    """Make the `error` of an `Op`. The text is for people, and is empty for a success."""
    error = ErrorText(text)
    error.reply = reply
    return error


def reply_of(error: str) -> Reply:
    """Return the typed values behind the `error` of an `Op`."""
    return error.reply if type(error) is ErrorText else _former_reply(error)


def reply_fields(reply: Reply) -> dict[str, Any]:
    """Return the fields that a reply adds to the line of its `Op`."""
    return {name: value for name, value in reply._asdict().items() if value is not None}


def read_error(error: str, line: Mapping[str, Any]) -> str:
    """Return the `error` of an `Op`, with the reply in its line. Raises ValueError."""
    failure, status, grpc_status = map(line.get, Reply._fields)
    if failure is None and status is None and grpc_status is None:
        return error
    if not isinstance(status, int | None) or not isinstance(grpc_status, int | None):
        raise ValueError("its status is not a number")
    if failure is not None:
        failure = _FAILURES.get(str(failure), Failure.OTHER)
    return error_text(error, Reply(failure, status, grpc_status))


_FAILURES: Final = {failure.value: failure for failure in Failure}
_FORMER_ERRORS: Final = {
    "": None,
    "not sent in time, as earlier requests were still waiting": Failure.NOT_SENT,
    "no answer in time": Failure.TIMEOUT,
    "Connection refused": Failure.REFUSED,
    "its first pod did not answer": Failure.REROUTED,
    "connection lost": Failure.LOST,
}
"""The errors in journals of 1.5 and earlier, which have only text."""


@lru_cache(maxsize=1024)
def _former_reply(error: str) -> Reply:
    if status := re.fullmatch(r"status (\d{1,3})", error):
        return Reply(Failure.STATUS, int(status[1]))
    return Reply(_FORMER_ERRORS.get(error, Failure.OTHER))
