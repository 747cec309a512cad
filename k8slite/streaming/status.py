"""The Status object with the result of a command, for protocol versions from v4 on. Pure."""

from __future__ import annotations

from typing import Any

Status = dict[str, Any]


def success_status() -> Status:
    return {"metadata": {}, "status": "Success"}


def exit_status(code: int) -> Status:
    """Return the status for a command with this exit code."""
    if code == 0:
        return success_status()
    # Kubernetes repeats itself like this, because it wraps one error in another.
    error = f"command terminated with exit code {code}"
    return {
        "metadata": {},
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: {error}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": str(code)}]},
    }


def error_status(message: str) -> Status:
    """Return the status for a command that could not be started."""
    return {
        "metadata": {},
        "status": "Failure",
        "message": f"Internal error occurred: {message}",
        "reason": "InternalError",
        "details": {"causes": [{"message": message}]},
        "code": 500,
    }
