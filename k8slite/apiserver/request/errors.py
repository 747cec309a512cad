"""Translates store errors and internal errors into API errors for clients."""

from __future__ import annotations

from k8slite.api.status import ApiError, too_large
from k8slite.apiserver.store.base import store_unavailable
from k8slite.recovery import report
from raftkv.errors import KvError, NotApplied, UnknownOutcome


class TooCostly(Exception):
    """Raised by the watchdog, with the limit as its text. Only the pipeline catches it."""


def as_api_error(error: Exception, where: str) -> ApiError:
    """Convert an exception to an ApiError, and log it if it is unexpected.

    For an exception group, the first exception is used.
    """
    match error:
        case ExceptionGroup():
            return as_api_error(error.exceptions[0], where)
        case ApiError():
            return error
        case TooCostly():
            return too_large(f"processing it takes more than {error}")
        case NotApplied():
            return store_unavailable(error)
        case UnknownOutcome():
            return ApiError(504, "Timeout", f"Timeout: {error}", {})
        case KvError():
            return ApiError(500, "", str(error))
    report(error, where)
    return ApiError(500, "InternalError", f"Internal error occurred: {error!r}")
