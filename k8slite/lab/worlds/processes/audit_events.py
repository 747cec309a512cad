"""Turns audit events into records of what pods wrote. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

import orjson

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.lab.faults.api_requests import WRITES
from k8slite.lab.journal.leadership.lease_updates import update_of
from k8slite.lab.journal.work_records import (
    LEASES,
    Audited,
    LeaseRead,
    LeaseUpdated,
    PodWrite,
    UnattributedWrite,
)

POD_NAME: Final = "authentication.kubernetes.io/pod-name"
CREDENTIAL: Final = "authentication.kubernetes.io/credential-id"
ISSUED_CREDENTIAL: Final = "authentication.kubernetes.io/issued-credential-id"
ACCOUNT_PREFIX: Final = "system:serviceaccount:"


class AuditReader:
    """Attributes a write to the pod whose token it has, or to the pod that requested the token.

    `control_plane` has the addresses of the cluster's own users of service accounts.
    """

    def __init__(self, control_plane: Collection[str] = ()) -> None:
        self._control_plane = set(control_plane)
        self._requesters: dict[str, str] = {}

    def learn_tokens(self, line: bytes) -> None:
        """Remember which pod requested a token, if the line says so."""
        if ISSUED_CREDENTIAL.encode() in line:
            self.records_in(line)

    def records_in(self, line: bytes) -> list[Audited]:
        """Parse a line. Only a service account's writes and Lease reads yield records."""
        try:
            event = orjson.loads(line)
            if _is_lease_read(event):
                return list(self._reads(event))
            return list(self._records(event)) if _is_write(event) else []
        except (ValueError, LookupError):  # no resource, or a line that a kill has cut off
            return []

    def _records(self, event: Obj) -> Iterator[Audited]:
        user = event["user"]
        namespace, account = user["username"].removeprefix(ACCOUNT_PREFIX).split(":")
        write = _write_of(event, self._pod_of(user.get("extra") or {}, namespace))
        if not write.pod:
            if write.succeeded and self._control_plane.isdisjoint(event.get("sourceIPs") or ()):
                author = f"{namespace}/{account}"
                yield UnattributedWrite(write.t, write.end, author, write.verb, write.resource)
            return
        if issued := (event.get("annotations") or {}).get(ISSUED_CREDENTIAL):
            self._requesters[issued] = write.pod
        yield write
        if write.resource != LEASES or not write.succeeded or "responseObject" not in event:
            return
        if write.verb == "delete":
            yield LeaseUpdated(write.t, write.end, write.name, pod=write.pod)
        elif write.renews(write.name):
            yield update_of(event["responseObject"], write.t)._replace(end=write.end, pod=write.pod)

    def _reads(self, event: Obj) -> Iterator[LeaseRead]:
        user = event["user"]
        namespace = user["username"].removeprefix(ACCOUNT_PREFIX).partition(":")[0]
        if pod := self._pod_of(user.get("extra") or {}, namespace):
            read = _write_of(event, pod)
            yield LeaseRead(read.t, read.end, pod, read.name)

    def _pod_of(self, extra: Obj, namespace: str) -> str:
        if POD_NAME in extra:
            return f"{namespace}/{extra[POD_NAME][0]}"
        return self._requesters.get("".join(extra.get(CREDENTIAL, ())), "")


def _is_lease_read(event: Obj) -> bool:
    is_read = event["verb"] in ("get", "list") and event["stage"] == "ResponseComplete"
    return is_read and event["objectRef"]["resource"] == "leases"


def _is_write(event: Obj) -> bool:
    if event["verb"] not in WRITES or event["stage"] != "ResponseComplete":
        return False
    # client-go sends the options of a deletion in the body.
    options = event.get("requestObject") if event["verb"].startswith("delete") else None
    if "dryRun=" in event["requestURI"] or (isinstance(options, dict) and options.get("dryRun")):
        return False
    return bool(event["user"]["username"].startswith(ACCOUNT_PREFIX))


def _write_of(event: Obj, pod: str) -> PodWrite:
    target = event["objectRef"]
    resource = ".".join(filter(None, [target["resource"], target.get("apiGroup")]))
    return PodWrite(
        t=meta.parse_time(event["requestReceivedTimestamp"]),
        end=meta.parse_time(event["stageTimestamp"]),
        pod=pod,
        verb=event["verb"],
        resource="/".join(filter(None, [resource, target.get("subresource")])),
        name=f"{target.get('namespace', '')}/{target.get('name', '')}",
        status=event["responseStatus"]["code"],
    )
