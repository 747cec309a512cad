"""Strategies of kinds that differ from the ordinary one in one or two rules."""

from __future__ import annotations

from k8slite.api.meta import Obj, format_time
from k8slite.api.status import FieldError
from k8slite.api.strategies.certificates import prepare_certificate, prepare_decision
from k8slite.api.validation.certificates import (
    validate_certificate_approval,
    validate_certificate_status,
)
from k8slite.apiserver.features import MAX_UNAVAILABLE_STATEFUL_SET
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.strategies.strategy import Strategy


class ConfirmedStrategy(Strategy):
    """The strategy for kinds whose updates must include a resourceVersion."""

    unconditional_update = False


class CertificateStrategy(Strategy):
    """The strategy for CertificateSigningRequests, which records their creator in the spec."""

    def prepare_create(self, call: Call, obj: Obj) -> None:
        super().prepare_create(call, obj)
        spec = obj.setdefault("spec", {})
        spec["username"], spec["groups"] = call.user.name, list(call.user.groups)
        for key, value in (
            ("uid", call.user.uid),
            ("extra", {k: list(v) for k, v in call.user.extra.items()}),
        ):
            if value:
                spec[key] = value
            else:
                spec.pop(key, None)

    def prepare_update(self, call: Call, new: Obj, old: Obj) -> None:
        super().prepare_update(call, new, old)
        new["spec"] = old["spec"]

    def prepare_status(self, call: Call, new: Obj, old: Obj) -> None:
        super().prepare_status(call, new, old)
        decides = call.info.subresource == "approval"
        prepare = prepare_decision if decides else prepare_certificate
        prepare(new, old, format_time(call.context.now()))

    def validate_status(self, call: Call, new: Obj, old: Obj) -> list[FieldError]:
        if call.info.subresource == "approval":
            return validate_certificate_approval(new, old)
        return validate_certificate_status(new, old)


class StatefulSetStrategy(Strategy):
    """The strategy for StatefulSets.

    `maxUnavailable` is dropped unless its feature gate is enabled, or the set has it already.
    """

    def defaults(self, call: Call, obj: Obj) -> None:
        super().defaults(call, obj)
        if MAX_UNAVAILABLE_STATEFUL_SET in call.context.config.features:
            _rolling(obj).setdefault("maxUnavailable", 1)

    def prepare_create(self, call: Call, obj: Obj) -> None:
        self._drop_disabled(call, obj)
        super().prepare_create(call, obj)

    def prepare_update(self, call: Call, new: Obj, old: Obj) -> None:
        if "maxUnavailable" not in _rolling(old):
            self._drop_disabled(call, new)
        super().prepare_update(call, new, old)

    def _drop_disabled(self, call: Call, obj: Obj) -> None:
        if MAX_UNAVAILABLE_STATEFUL_SET not in call.context.config.features:
            _rolling(obj).pop("maxUnavailable", None)


class ResourceSliceStrategy(Strategy):
    """The strategy for ResourceSlices. Tolerations count from the time when a taint was added."""

    def defaults(self, call: Call, obj: Obj) -> None:
        super().defaults(call, obj)
        for device in obj["spec"].get("devices") or ():
            for taint in device.get("taints") or ():
                taint["timeAdded"] = taint.get("timeAdded") or format_time(call.context.now())


def _rolling(stateful_set: Obj) -> Obj:
    return (stateful_set["spec"].get("updateStrategy") or {}).get("rollingUpdate") or {}
