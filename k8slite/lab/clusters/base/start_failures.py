"""Diagnoses an operator's startup failure from its output, and suggests a fix (pure)."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final, NamedTuple

__all__ = ["FIXED_PORT", "Cause", "cause_of", "last_error", "not_listening"]

OUTPUT_CHARACTERS: Final = 20_000


class Cause(NamedTuple):
    """A known reason why an operator fails to start: a pattern in its output, and advice.

    `needs` is what the operator lacks, if namespaces of its own would provide that.
    """

    pattern: str
    advice: str
    needs: str = ""


FIXED_PORT: Final = Cause(
    "address already in use|EADDRINUSE",
    "another program of this machine has one of its ports: end that, or give the operator others",
    "a fixed port",
)
CAUSES: Final = (
    FIXED_PORT,
    Cause(
        "leader election namespace|serviceaccount/namespace",
        "it looks for the namespace of its pod: give it $POD_NAMESPACE, or omit --leader-elect",
        "the namespace of its pod",
    ),
    Cause(
        r"tls\.(crt|key).*no such file|no such file.*tls\.(crt|key)|load_cert_chain",
        "it lacks the certificate of its webhooks: have it read tls.crt and tls.key in "
        "$TMPDIR/k8s-webhook-server/serving-certs, for example by --webhook-cert-path",
        "a certificate",
    ),
    Cause(
        "no matches for kind|could not find the requested resource|it should be installed before",
        "it needs a kind that the cluster lacks: apply that definition before it starts",
    ),
    Cause(
        "is forbidden: User",
        "its service account lacks a right: apply its roles and bindings before it starts",
    ),
    Cause(
        "KUBERNETES_SERVICE_HOST|Service host/port is not set",
        "it only looks for a cluster around its pod: have it read $KUBECONFIG",
    ),
    Cause(
        r"(?-i:[A-Z]+_[A-Z_]+)\W.{0,30}(must be set|not set|is required|missing)",
        "it needs a variable: set those of its Deployment in the command, as NAME=value ./manager",
    ),
)


def cause_of(output: str) -> Cause | None:
    """The first known cause that the end of the output shows."""
    end = output[-OUTPUT_CHARACTERS:]
    return next((each for each in CAUSES if re.search(each.pattern, end, re.IGNORECASE)), None)


def last_error(output: str) -> str:
    """The last line, or that before it if the output ends with a stack trace of Go."""
    lines = output.rstrip().split("\n")
    while len(lines) > 2 and re.match(r"\t.*\.(go|s):\d+", lines[-1]):
        del lines[-2:]  # a function and its place
    return lines[-1]


def not_listening(ports: Collection[int]) -> str:
    """Build the error message for a running operator that does not serve its webhooks."""
    return (
        f"the operator does not listen on port {', '.join(map(str, sorted(ports)))}, to which the "
        "Service of its webhooks leads: have it serve them there on 127.0.0.1 or all addresses, "
        "or leave out the webhook configurations and conversions"
    )
