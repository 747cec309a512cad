"""Parses a complete Chaos Mesh manifest as a fault. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any, Final, Self

import attrs

from k8slite.grammar.fields import TEXT, Invalid, Type, at, mapping, option, shown, unknown
from k8slite.lab.faults.effect_values import ClockOffset, Deleted, DnsFailure, Killed, KilledOnce
from k8slite.lab.faults.mesh.kinds import KINDS, Spec
from k8slite.lab.faults.options import Option
from k8slite.lab.faults.pod_faults import CORRELATION_MAX, PodFault, Pressure, Shaping
from k8slite.lab.faults.points import FailingCalls, Traced
from k8slite.lab.faults.values import Fault, Platform
from k8slite.lab.journal.traits import KILLS, RESTARTS, SKEWS, UNDECLARED, Trait

API_VERSION: Final = "chaos-mesh.org/v1alpha1"
PAUSE_ANNOTATION: Final = "experiment.chaos-mesh.org/pause"
REMEDIES: Final = {
    "Schedule": "put its chaos into a `repeat` step",
    "Workflow": "write its templates as steps",
    "StatusCheck": "write it as an `http` entry of `expect`",
}
TOP_FIELDS: Final = ("apiVersion", "kind", "metadata", "spec", "status")
"""The top-level fields of a manifest. `status`, which `kubectl get` adds, has no effect."""
METADATA_FIELDS: Final = (
    "name", "namespace", "labels", "annotations", "generateName", "creationTimestamp", "uid",
    "resourceVersion", "generation", "finalizers", "managedFields", "ownerReferences",
)  # fmt: skip


@attrs.frozen
class Manifest:
    """A manifest that was found to be valid."""

    name: str
    """The manifest's kind, namespace and name, such as `NetworkChaos default/slow-web`."""
    fault: PodFault
    duration: float | None
    text: str = attrs.field(repr=False)
    """The manifest as JSON, which keeps this value hashable."""
    remarks: tuple[str, ...] = ()
    """What the user is told when it is injected."""

    @property
    def key(self) -> str:
        """The kind, namespace and name that identify the manifest; empty if it has no name."""
        return self.name if (json.loads(self.text).get("metadata") or {}).get("name") else ""


def _check_keys(value: Any, known: tuple[str, ...]) -> Mapping[str, Any]:
    for key in mapping(value):
        if key not in known:
            raise Invalid(unknown("field", key, known), key)
    return mapping(value)


def _check_kind(kind: Any) -> None:
    if isinstance(kind, str) and kind in KINDS:
        return
    if not isinstance(kind, str) or not (kind in REMEDIES or kind.endswith("Chaos")):
        raise Invalid(unknown("kind", kind, KINDS))
    remedy = REMEDIES.get(kind, f"there are {', '.join(KINDS)}")
    raise Invalid(f"the Chaos Mesh kind {kind} is not supported: {remedy}")


def _read_metadata(value: Any) -> tuple[str, str]:
    """The namespace and the name."""
    metadata = _check_keys(value, METADATA_FIELDS)
    with at("annotations"):
        if mapping(metadata.get("annotations")).get(PAUSE_ANNOTATION) in ("true", True):
            raise Invalid("paused experiments are not supported: remove it", PAUSE_ANNOTATION)
    with at("namespace"):
        namespace = TEXT.read(metadata.get("namespace") or "default")
    with at("name"):
        return namespace, TEXT.read(metadata.get("name") or metadata.get("generateName") or "")


def _without_nulls(value: Any, depth: int = 3) -> Any:
    """The value without null fields down to `depth`, as an API server would store it.

    A selector stays as it is: without one of its labels it would hit more pods.
    """
    if not (isinstance(value, Mapping) and depth):
        return value
    return {
        key: each if key == "selector" else _without_nulls(each, depth - 1)
        for key, each in value.items()
        if each is not None or key == "selector"
    }


def _read(value: Any) -> Manifest:
    manifest = mapping(value)
    for key in ("apiVersion", "kind", "spec"):
        if key not in manifest:
            raise Invalid(f"{key!r} is missing: this must be a complete Chaos Mesh manifest")
    if manifest["apiVersion"] != API_VERSION:
        raise Invalid(f"must be {API_VERSION}, not {shown(manifest['apiVersion'])}", "apiVersion")
    with at("kind"):
        _check_kind(manifest["kind"])
    _check_keys(manifest, TOP_FIELDS)
    with at("metadata"):
        namespace, name = _read_metadata(manifest.get("metadata"))
    with at("spec"):
        spec: Spec = KINDS[manifest["kind"]].read(_without_nulls(manifest["spec"]))
        fault = spec.fault(namespace)
    title = f"{manifest['kind']} {namespace}/{name}" if name else manifest["kind"]
    remarks = tuple(f"spec.{each} has no effect here, as in Chaos Mesh" for each in spec.ignored())
    if isinstance(fault.effect, Shaping) and _greatest_correlation(fault.effect) > CORRELATION_MAX:
        remarks += (
            f"the correlation counts as {CORRELATION_MAX:.0%}, or one packet would decide for all",
        )
    return Manifest(title, fault, spec.duration, json.dumps(manifest, default=str), remarks)


def _greatest_correlation(shaping: Shaping) -> float:
    chances = (shaping.loss, shaping.corruption, shaping.reordering)
    of_delay = shaping.delay_correlation if shaping.jitter else 0.0
    return max([of_delay, *(each.correlation for each in chances if 0 < each.share < 1)])


def _read_text_or_mapping(value: Any) -> Manifest:
    """Read a manifest from a mapping, or from YAML text as the command line gives it."""
    if not isinstance(value, str):
        return _read(value)
    import yaml  # slow to import

    if found := re.search(r"(?m)^ *\xa0|: *\xa0", value):
        line = value.count("\n", 0, found.start()) + 1
        raise Invalid(f"line {line} has a no-break space, which YAML does not take for a space")
    try:
        documents = [each for each in yaml.safe_load_all(value) if each is not None]
    except yaml.YAMLError as error:
        raise Invalid(f"is not YAML: {error}") from None
    if len(documents) > 1:
        raise Invalid(f"has {len(documents)} manifests: give them one at a time")
    return _read(documents[0] if documents else None)


def _write(manifest: Manifest) -> Any:
    return json.loads(manifest.text)


SCHEMA: Final = {
    "type": "object",
    "properties": {
        "apiVersion": {"const": API_VERSION},
        "kind": {"enum": list(KINDS)},
        "metadata": {"type": ["object", "null"]},
        "spec": {"anyOf": [kind.schema for kind in KINDS.values()]},
        "status": {},
    },
    "required": ["apiVersion", "kind", "spec"],
    "additionalProperties": False,
}
_MANIFEST: Final = Type(_read_text_or_mapping, SCHEMA, _write)


@attrs.frozen(kw_only=True)
class ChaosMesh(Fault):
    """Inject a Chaos Mesh PodChaos, NetworkChaos, DNSChaos, StressChaos, TimeChaos or IOChaos.

    By default it lasts for the duration in the manifest.
    """

    kind = "chaos-mesh"

    manifest: Manifest = option(_MANIFEST, "the manifest as YAML or JSON, unchanged")

    def __attrs_post_init__(self) -> None:
        if self.seconds is None:
            object.__setattr__(self, "seconds", self.manifest.duration)

    @property
    def effect(self) -> PodFault:
        return self.manifest.fault

    @property
    def traits(self) -> Trait:
        match self.effect.effect:
            case Killed():
                return KILLS
            case KilledOnce():  # the pod's other containers keep working
                return RESTARTS | Trait.CRASHES
            case Deleted():
                return RESTARTS
            case Shaping(loss=loss) if loss.share >= 1:
                return Trait.CUTS_LINKS
            case Shaping(loss=loss, corruption=corruption):
                return Trait.LOSES_PACKETS if loss.share or corruption.share else Trait.ONLY_SLOWS
            case DnsFailure():
                return Trait.NONE
            case Pressure():
                return Trait.DISTORTS_TIMERS
            case ClockOffset():
                return SKEWS
            case FailingCalls(errno=0):
                return Trait.ONLY_SLOWS | Trait.DISTORTS_TIMERS
            case FailingCalls():
                return Trait.MAY_END_CONTAINERS | Trait.CRASHES
        return UNDECLARED

    def why_not(self, platform: Platform) -> str:
        effect = self.effect.effect
        shaping = effect if isinstance(effect, Shaping) else Shaping()
        correlations = shaping.loss.correlation, shaping.corruption.correlation
        used = {
            "DNSChaos": isinstance(effect, DnsFailure),
            "StressChaos": isinstance(effect, Pressure),
            "TimeChaos": isinstance(effect, ClockOffset),
            "IOChaos": isinstance(effect, Traced),
            "externalTargets": self.effect.addresses,
            "reorder": shaping.reordering.share,
            "correlation": any(correlations) or (shaping.delay_correlation and shaping.jitter),
        }
        lacking = [name for name in used if used[name] and platform.world == "simulation"]
        return f"the simulation has no {lacking[0]}" if lacking else ""

    def duration(self, takeover_seconds: float) -> float:
        return super().duration(takeover_seconds) if self.effect.lasts else 0.0

    @classmethod
    def read(cls, body: Any) -> Self:
        """Read a bare manifest, or a mapping with the options."""
        has_options = isinstance(body, Mapping) and "manifest" in body
        return super().read(body) if has_options else cls(manifest=_read(body))

    @classmethod
    def schema(cls) -> Mapping[str, Any]:
        return {"anyOf": [SCHEMA, super().schema()]}

    def label(self) -> str:
        return super().label().removeprefix(f"{self.kind} ")

    def option_label(self, option: Option, value: Any) -> str:
        is_manifest = option.key == "manifest"
        return self.manifest.name if is_manifest else super().option_label(option, value)


MESH: Final = Type(
    lambda value: ChaosMesh(manifest=_read(value)), SCHEMA, lambda fault: _write(fault.manifest)
)
"""The type of a bare manifest as a fault."""
