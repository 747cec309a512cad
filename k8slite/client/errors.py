"""Errors of requests that got no response from an API server.

A response with an error status raises `k8slite.api.status.ApiError` instead.
"""

from __future__ import annotations

from k8slite.api.status import ApiError


class ClientError(Exception):
    """Raised when the request got no response."""


class Unreachable(ClientError):
    """Raised if no API server responded, and the request was a read or certainly did not run."""


class UnknownOutcome(ClientError):
    """Raised when a write was sent, but its response was lost: it may or may not have been
    executed.

    The caller must read the object again and decide. The client never repeats such a write, since a
    second execution could undo what somebody else has changed in between.
    """


REQUEST_ERRORS = (ApiError, ClientError)
"""All errors that a request can raise, for an `except` that logs them and retries."""
