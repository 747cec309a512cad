"""Interprets error responses: which error they report, and whether and when to retry. Pure."""

from __future__ import annotations

import orjson

from k8slite.api.status import ApiError, from_status
from raftkv.base.http.client import Response

RETRY_AFTER_SECONDS_MAX = 5.0
TRANSIENT_STATUSES = (502, 503, 504)
REASONS = {
    401: "Unauthorized",
    403: "Forbidden",
    404: "NotFound",
    409: "Conflict",
    429: "TooManyRequests",
    503: "ServiceUnavailable",
    504: "Timeout",
}


def error_of(response: Response) -> ApiError:
    """The ApiError of a response with an error status, even if its body is no Status object."""
    try:
        status = orjson.loads(response.body)
    except orjson.JSONDecodeError:
        status = None
    if not isinstance(status, dict) or status.get("kind") != "Status":
        text = response.body[:200].decode("utf-8", "replace").strip()
        status = {
            "kind": "Status",
            "status": "Failure",
            "reason": REASONS.get(response.status, "Unknown"),
            "message": text or f"the server answered {response.status}",
            "code": response.status,
        }
    return from_status(status)


def may_repeat(method: str, status: int) -> bool:
    return status == 429 or (method == "GET" and status in TRANSIENT_STATUSES)


def is_out_of_rotation(response: Response) -> bool:
    """Whether the server has not executed the request, and asks the client to go elsewhere."""
    headers = response.headers
    return (
        response.status == 503 and "retry-after" in headers and headers.get("connection") == "close"
    )


def retry_after(response: Response) -> float:
    text = response.headers.get("retry-after", "")
    return min(float(text), RETRY_AFTER_SECONDS_MAX) if text.isdigit() else 0.0
