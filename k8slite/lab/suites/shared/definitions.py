"""The user's objects under the names by which kustomize knows them, and selectors for them. Pure.

kustomize applies a component before the `namespace` and `namePrefix` of the kustomization that
lists it, but after those of the bases. A selector matches an object's first or its current name, so
the first name works in every layer, unless another object once had it too.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import attrs

from k8slite.api import meta
from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj
from k8slite.lab.journal.fixes import Target

Selector = Mapping[str, str]
"""The `target` of a patch. Its values are regular expressions, and a missing one matches all."""
SPARED: Final = "k8slite.io/not-patched"
"""An annotation that hides a namesake from a patch, and that the next patch removes."""
NOT_SPARED: Final = f"!{SPARED}"
BY_ANNOTATION: Final = "annotationSelector"
HASH_LETTERS: Final = str.maketrans("013ae", "ghkmt")
ESCAPED_BY_GO: Final = {ord(each): f"\\u{ord(each):04x}" for each in "<>&\u2028\u2029"}


class Id(NamedTuple):
    namespace: str
    """"default" if the file names none, and "" if the kind has none or the file is unknown."""
    name: str

    @classmethod
    def of(cls, obj: Obj) -> Id:
        kind = by_gvk(obj["apiVersion"], obj["kind"])
        is_namespaced = kind is None or kind.namespaced
        return cls((meta.namespace(obj) or "default") if is_namespaced else "", meta.name(obj))


@attrs.frozen
class Definition:
    """An object as it is deployed, and what it was called on the way there."""

    obj: Obj
    first: Id
    """As written in its file."""
    inner: Id
    """What a component sees if the tested kustomization lists it."""
    outer: Id
    """What a component sees in an overlay on top of that: all but a generator's hash."""

    @classmethod
    def of(cls, obj: Obj, written: Id | None = None) -> Definition:
        """Describe an object that no kustomization has renamed."""
        written = written or Id.of(obj)
        return cls(obj, written, written, written)

    @property
    def group(self) -> str:
        return str(self.obj["apiVersion"].rpartition("/")[0])

    @property
    def key(self) -> tuple[str, str, Id]:
        return self.group, self.obj["kind"], Id.of(self.obj)

    def is_selected_by(self, selector: Selector) -> bool:
        ids = self.first, self.inner, self.outer, Id.of(self.obj)
        values = {
            "group": [self.group],
            "kind": [self.obj["kind"]],
            "name": [each.name for each in ids],
            "namespace": [each.namespace for each in ids],
        }
        state = SPARED if SPARED in meta.annotations(self.obj) else NOT_SPARED
        if selector.get(BY_ANNOTATION, state) != state:
            return False
        return all(
            any(re.fullmatch(selector[field], value) for value in own)
            for field, own in values.items()
            if selector.get(field)
        )


def definition_of(target: Target, definitions: Sequence[Definition]) -> Definition | None:
    """Find the last definition of an object."""
    wanted = target.api_version.rpartition("/")[0], target.kind, target.name
    for each in reversed(definitions):
        group, kind, (namespace, name) = each.key
        if (group, kind, name) == wanted and target.namespace in ("", namespace):
            return each
    return None


def selector_of(own: Definition, definitions: Sequence[Definition]) -> Selector:
    """Return a selector for an object that, if possible, matches no other."""
    first = _selector(own, own.first)
    return latest_selector(own) if namesakes(own, first, definitions) else first


def latest_selector(own: Definition) -> Selector:
    return _selector(own, own.inner, own.outer)


def namesakes(
    own: Definition, selector: Selector, definitions: Sequence[Definition]
) -> list[Definition]:
    return [each for each in definitions if each.key != own.key and each.is_selected_by(selector)]


def _selector(own: Definition, *ids: Id) -> Selector:
    fields = {
        "group": own.group,
        "kind": own.obj["kind"],
        "name": _pattern(each.name for each in ids),
        "namespace": _pattern(each.namespace for each in ids),
    }
    return {key: value for key, value in fields.items() if value}


def _pattern(names: Iterable[str]) -> str:
    return "|".join(name.replace(".", r"\.") for name in dict.fromkeys(names))


def first_choice(selector: Selector) -> dict[str, str]:
    """Return the plain group, kind, name and namespace that a selector lists first."""
    plain = {key: value.split("|")[0].replace(r"\.", ".") for key, value in selector.items()}
    return {key: value for key, value in plain.items() if key != BY_ANNOTATION}


def rehashed(definitions: Sequence[Definition]) -> list[Definition]:
    """Name each generated ConfigMap after its present data, also where others refer to it."""
    names: dict[str, dict[str, str]] = {}
    for each in definitions:
        namespace, name = Id.of(each.obj)
        if each.obj["kind"] == "ConfigMap" and name != each.outer.name:
            names.setdefault(namespace, {})[name] = f"{each.outer.name}-{_hash(each.obj)}"
    return [
        attrs.evolve(each, obj=_renamed(each.obj, own))
        if (own := names.get(Id.of(each.obj).namespace))
        else each
        for each in definitions
    ]


def _renamed(value: Any, names: Mapping[str, str]) -> Any:
    if isinstance(value, dict):
        return {key: _renamed(item, names) for key, item in value.items()}
    if isinstance(value, list):
        return [_renamed(item, names) for item in value]
    return names.get(value, value) if isinstance(value, str) else value


def _hash(config_map: Obj) -> str:
    binary = {key: config_map[key] for key in ("binaryData",) if key in config_map}
    fields = {"kind": "ConfigMap", "name": "", "data": config_map.get("data", ""), **binary}
    text = json.dumps(fields, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    digest = hashlib.sha256(text.translate(ESCAPED_BY_GO).encode()).hexdigest()
    return digest[:10].translate(HASH_LETTERS)
