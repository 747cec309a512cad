"""API faults, which affect the requests of one user or service account. Pure.

Each is something that a real cluster may do to a client. No watch skips or reorders events, and
only reads that accept any version (`resourceVersion=0`) get stale data.
"""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from typing import Final

import attrs

from k8slite.grammar.fields import (
    BOOLEAN,
    TEXT,
    Invalid,
    Type,
    choice,
    integer,
    list_of,
    option,
    shown,
)
from k8slite.lab.faults.api_requests import WRITES, ApiRequest
from k8slite.lab.faults.effects import ApiDisturbance
from k8slite.lab.faults.options import bounded_duration, options_of
from k8slite.lab.faults.values import Fault
from k8slite.lab.journal.traits import Trait

PERTURBATIONS: Final = (
    "crash-after-write", "lost-reply", "refusal", "conflict", "lagging-watch", "coalesced-events",
    "absence", "time-travel", "broken-watch", "silent-watch", "zombie-leader",
)  # fmt: skip
FOREIGN: Final = "chaos.k8slite.io/conflict"
"""The label or finalizer that a conflict adds."""

_PER_REQUEST: Final = ("lost-reply", "refusal", "conflict")
_NEED_A_WRITE: Final = ("crash-after-write", "lost-reply", "conflict")
_OF_WATCHES: Final = ("lagging-watch", "coalesced-events", "broken-watch", "silent-watch")
_APPLIES_TO: Final = {
    "times": _PER_REQUEST,
    "status": ("refusal",),
    "reset": ("lost-reply", "broken-watch"),
    "change": ("conflict",),
    "watches": (*_OF_WATCHES, "time-travel"),
    "revision": ("time-travel",),
}
_BOOKKEEPING: Final = ("events", "events.events.k8s.io", "leases.coordination.k8s.io")
_ACCOUNT: Final = re.compile(r"([a-z0-9][-a-z0-9]*)/([a-z0-9][-.a-z0-9]*)")


def user_name(identity: str) -> str:
    """The user name for an identity: a user name, or NAMESPACE/NAME of a service account."""
    account = _ACCOUNT.fullmatch(identity)
    return f"system:serviceaccount:{account[1]}:{account[2]}" if account else identity


def _read_status(value: object) -> int:
    if type(value) is not int or value not in (429, 500, 503):
        raise Invalid(f"must be 429, 500 or 503, not {shown(value)}")
    return value


_STATUS: Final = Type(_read_status, {"type": "integer", "enum": [429, 500, 503]})
_COUNT: Final = integer(1, 2**53)


@attrs.frozen(kw_only=True)
class ApiFault(Fault):
    """Disturb the requests and watches of one identity, such as an operator.

      crash-after-write  commit a write, never answer it, and cut its sender off
      lost-reply         commit a write, but answer 504 or reset the connection
      refusal            answer 429, 500 or 503 without carrying out the request
      conflict           have another client change the object just before a write
      lagging-watch      hold back the events of watches, then send them in order
      coalesced-events   hold back events, then end the watches with 410
      absence            disconnect the client, so that it must list again
      time-travel        answer reads with resourceVersion=0 from the past
      broken-watch       close the client's watches
      silent-watch       keep existing watches open but silent, then reset them
      zombie-leader      freeze requests and watches, then let them continue

    The options from `verb` to `nth` describe the request at which the fault
    fires. Without them it fires at once, or at the next request that it can hit.
    Writes of Leases and Events count only if `resource` names them.
    """

    kind = "api"
    traits = Trait.DISTURBS_API
    effect = ApiDisturbance()
    positional = ("fault", "identity")

    perturbation: str = option(choice(*PERTURBATIONS), "the kind of API fault", key="fault")
    identity: str = option(TEXT, "a user name, or NAMESPACE/NAME of a service account")
    verb: str = option(
        choice("get", "list", "watch", *WRITES, "read", "write"),
        "fire at a request with this verb",
        "",
    )
    resource: str = option(TEXT, "... for this resource, as kubectl names it", "")
    object: str = option(TEXT, "... for this [NAMESPACE/]NAME; * is a wildcard", "")
    subresource: str = option(TEXT, "... for this subresource", "")
    fields: tuple[str, ...] = option(
        list_of(TEXT), "... that changes this field, such as status.phase", ()
    )
    effective: bool = option(BOOLEAN, "... that changes the stored object", False)
    nth: int = option(_COUNT, "fire at the nth matching request", 1)
    times: int = option(_COUNT, "number of consecutive matching requests to hit", 1)
    lasts: float | None = option(bounded_duration(86400.0), "how long it lasts after firing", None)
    status: int = option(_STATUS, "the HTTP status code for a refusal", 503)
    reset: bool = option(BOOLEAN, "reset the connection instead of answering", False)
    change: str = option(
        choice("label", "finalizer", "remove-finalizer"),
        f"how the conflicting write adds or removes {FOREIGN}",
        "label",
    )
    watches: str = option(TEXT, "affect only this resource (default: all)", "")
    revision: int = option(_COUNT, "the revision for time-travel (default: the current one)", 0)

    def __attrs_post_init__(self) -> None:
        name = self.perturbation
        if not self.identity.strip():
            raise Invalid("must not be empty", "identity")
        for each in options_of(ApiFault):
            names = _APPLIES_TO.get(each.key, PERTURBATIONS)
            if name not in names and getattr(self, each.attribute) != each.default:
                raise Invalid(f"applies only to {', '.join(names)}", each.key)
        if self.verb in ("get", "list", "watch", "read") and self.needs_write:
            raise Invalid(f"this {name} fires only at writes", "verb")
        if name == "conflict" and self.verb in ("create", "deletecollection"):
            raise Invalid("a conflict needs one object that exists", "verb")
        if self.times > 1 and self.lasts is not None:
            raise Invalid("give either `times` or `lasts`", "times")

    @property
    def user(self) -> str:
        return user_name(self.identity)

    @property
    def needs_write(self) -> bool:
        return self.perturbation in _NEED_A_WRITE or self.effective or bool(self.fields)

    @property
    def needs_preview(self) -> bool:
        """Whether matching the trigger needs a dry run that shows what a write would change."""
        return self.effective or bool(self.fields) or self.perturbation == "crash-after-write"

    @property
    def per_request(self) -> bool:
        """Whether the fault hits single requests, instead of lasting once it has fired."""
        return self.perturbation in _PER_REQUEST

    @property
    def has_trigger(self) -> bool:
        """Whether the fault waits for a matching request, instead of firing at once."""
        described = self.verb or self.resource or self.object or self.subresource or self.nth > 1
        return bool(described) or self.needs_write or self.per_request

    def matches(self, request: ApiRequest, names: frozenset[str]) -> bool:
        """Whether a request fits the trigger, apart from its effect. `names` name its resource."""
        writes = request.verb in WRITES
        if self.needs_write and not writes:
            return False
        if self.verb not in ("", request.verb, "write" if writes else "read"):
            return False
        if self.perturbation == "conflict" and request.verb not in ("update", "patch", "delete"):
            return False
        if self.resource:
            if self.resource.lower() not in names:
                return False
        elif request.resource in _BOOKKEEPING and (self.needs_write or self.verb == "write"):
            return False
        name = request.name or request.generate_name
        path = f"{request.namespace}/{name}" if "/" in self.object else name
        return self.subresource in ("", request.subresource) and (
            not self.object or fnmatchcase(path, self.object)
        )

    def matches_effect(self, request: ApiRequest) -> bool:
        """Whether a write changes the object, and each of `fields` or a field below it."""
        return bool(request.effect) and all(
            any(f"{path}.".startswith(f"{wanted}.") for path in request.changes)
            for wanted in self.fields
        )
