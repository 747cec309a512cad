"""Normalizes objects so that different runs can be compared (pure).

What differs between runs by chance is replaced by what it stands for: a uid by the name of its
object, a generated name by its prefix, a time by `<time>`. Each object becomes a flat mapping from
paths to values.
"""

from __future__ import annotations

import json
import re
from collections import Counter, defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from k8slite.api.kinds import KIND
from k8slite.api.meta import Obj
from k8slite.lab.checkers.object_history import Ref, Snapshot
from k8slite.lab.faults.api_faults import FOREIGN

Fields: TypeAlias = Mapping[str, str]
"""The values of an object as JSON, by paths such as `spec.containers[web].image`."""

EARLIER: Final = "chaos.k8slite.io/earlier"
"""A label that is set well before a conflict, to tell whether an update keeps known labels."""
_MARKS: Final = (FOREIGN, EARLIER)
_COMPARED_METADATA: Final = (
    "labels", "annotations", "finalizers", "ownerReferences", "deletionTimestamp",
)  # fmt: skip
_ALLOCATED: Final = frozenset(("nodePort", "healthCheckNodePort", "nodeName"))
_LAST_STATES: Final = ("/last-applied-configuration", "/touch-dummy", "kubernetes.io/revision")
_UID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_TIME: Final = re.compile(
    r"(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\d(\.\d+)?(Z|[-+]\d\d:?\d\d)?"
    r"|(?<![\w.])(1[6-9]|2[01])\d{8}(\d{3}|\d{6}|\d{9}|\.\d+)?(?![\w.])"
)
"""A date with its time, a time of day, or the seconds since 1970 in any unit."""
_TOKEN_VOLUME: Final = re.compile(r"(?<=kube-api-access-)\w{5}")


class Names(NamedTuple):
    """Tells which names an operator draws at random without `generateName`."""

    stable: Sequence[Ref] = ()
    """The objects that had the same name in all runs."""
    prefixes: Sequence[tuple[str, str]] = ()
    """Resources with the fixed beginnings of their random names, longest first."""

    @classmethod
    def learn(cls, ends: Sequence[Snapshot]) -> Names:
        """Infer the stable names and the prefixes of random names from several runs' end states."""
        used = [
            {ref for ref, obj in end.by_uid.values() if "generateName" not in obj["metadata"]}
            for end in ends
        ]
        stable = frozenset.intersection(*map(frozenset, used))
        random = [
            [ref for ref in refs if sum(ref in others for others in used) == 1] for refs in used
        ]
        prefixes = set()
        for ref in (each for refs in random for each in refs):
            cuts = [0, *(match.end() for match in re.finditer("[-.]", ref.name))]
            for prefix in (ref.name[:cut] for cut in reversed(cuts)):
                if all(any(_begins(each, ref.resource, prefix) for each in run) for run in random):
                    prefixes.add((ref.resource, prefix))
                    break
        return cls(sorted(stable), sorted(prefixes, key=lambda each: (-len(each[1]), each)))

    def pattern(self, ref: Ref, obj: Obj) -> str:
        """The name of an object, with a `*` for its random part."""
        prefix = obj["metadata"].get("generateName", "")
        if prefix and ref.name.startswith(prefix[:58]) and len(ref.name) == len(prefix[:58]) + 5:
            return f"{prefix}*"
        for resource, prefix in self.prefixes:
            if _begins(ref, resource, prefix) and ref not in self.stable:
                return f"{prefix}*"
        return _TIME.sub("*", ref.name)


def _begins(ref: Ref, resource: str, prefix: str) -> bool:
    return ref.resource == resource and ref.name.startswith(prefix)


class View(NamedTuple):
    """A snapshot in comparable form. Its keys have a `*` in place of the random part of a name."""

    objects: Mapping[Ref, Sequence[Fields]]
    creations: Mapping[Ref, int]
    deletions: Mapping[Ref, int]
    touched: frozenset[Ref]
    real_names: Mapping[Ref, Sequence[str]]


def view_of(snapshot: Snapshot, names: Names, wanted: Container[Ref] | None = None) -> View:
    """The comparable form of the touched objects, and of the `wanted` ones or else of all."""
    keys, aliases = _keys(snapshot, names)
    rewrite = _Rewriter(aliases)
    objects: dict[Ref, list[Fields]] = defaultdict(list)
    real_names: dict[Ref, list[str]] = defaultdict(list)
    touched = {keys[uid] for uid, (ref, _) in snapshot.by_uid.items() if ref in snapshot.touched}
    for ref, obj in snapshot.objects.items():
        key = keys[obj["metadata"]["uid"]]
        if not (wanted is None or key in wanted or key in touched):
            continue
        has_status = ref.resource not in KIND or ref in snapshot.with_status
        objects[key].append(dict(rewrite.fields(_essence(obj, has_status=has_status))))
        real_names[key].append(ref.name)
    return View(
        dict(objects),
        Counter(keys[uid] for uid in snapshot.created),
        Counter(keys[uid] for uid in snapshot.deleted),
        frozenset(touched),
        dict(real_names),
    )


def plain_fields(obj: Obj | None) -> Fields:
    """The fields of one object with its status, in which only times are replaced."""
    return {} if obj is None else dict(_Rewriter({}).fields(_essence(obj, has_status=True)))


def _keys(snapshot: Snapshot, names: Names) -> tuple[dict[str, Ref], dict[str, str]]:
    """The key of each uid, and the replacement for each random word. Owners come first."""
    keys: dict[str, Ref] = {}
    aliases: dict[str, str] = {}
    random_names: dict[str, str] = {}
    for uid, (ref, obj) in snapshot.by_uid.items():
        name = names.pattern(ref, obj)
        if name != ref.name:
            name = _Rewriter(random_names).text(name)
            random_names[ref.name] = name
        owners = [keys.get(each.get("uid")) for each in obj["metadata"].get("ownerReferences", ())]
        owner = str(owners[0]) if "*" in name and owners and owners[0] else ""
        keys[uid] = key = ref._replace(name=name, owner=owner)
        is_present = snapshot.objects.get(ref, {}).get("metadata", {}).get("uid") == uid
        aliases[uid] = f"<uid of {'' if is_present else 'former '}{key}>"
        for part, field in (("spec", "clusterIP"), ("status", "podIP")):
            if ref.resource in ("services", "pods") and "." in obj.get(part, {}).get(field, ""):
                aliases[obj[part][field]] = "<address>"
    return keys, {**aliases, **random_names}


def _essence(obj: Obj, *, has_status: bool) -> Obj:
    """The parts of an object that are compared."""
    metadata = {key: obj["metadata"][key] for key in _COMPARED_METADATA if key in obj["metadata"]}
    metadata["annotations"] = {
        key: _handled_spec(value) if key.endswith("/last-handled-configuration") else value
        for key, value in metadata.get("annotations", {}).items()
        if not key.endswith(_LAST_STATES)
    }
    essence = {**obj, "metadata": metadata}
    status = essence.pop("status", None)
    if has_status and isinstance(status, dict):
        essence["status"] = status = dict(status)
        if status.get("observedGeneration") == obj["metadata"].get("generation", -1):
            status["observedGeneration"] = "<current>"
    return essence


def _handled_spec(annotation: str) -> Any:
    """Extract the spec from kopf's last-handled annotation."""
    try:
        return json.dumps(json.loads(annotation).get("spec"), sort_keys=True)
    except (ValueError, AttributeError):
        return annotation


class _Rewriter:
    """Flattens objects, and replaces the random words in their keys and values."""

    def __init__(self, aliases: Mapping[str, str]) -> None:
        self._aliases = aliases
        words = sorted((w for w in aliases if not _UID.fullmatch(w)), key=len, reverse=True)
        either = "|".join(map(re.escape, words))
        self._words = re.compile(rf"(?<![a-z0-9])({either})(?![a-z0-9])") if words else None

    def text(self, text: str) -> str:
        if len(text) < 5:
            return text
        if self._words is not None:
            text = self._words.sub(lambda match: self._aliases[match[0]], text)
        text = _UID.sub(lambda match: self._aliases.get(match[0], "<uid>"), text)
        return _TOKEN_VOLUME.sub("*", _TIME.sub("<time>", text))

    def fields(self, value: Any, path: str = "") -> Iterator[tuple[str, str]]:
        if isinstance(value, dict):
            for key, each in value.items():
                if key not in _MARKS and key not in _ALLOCATED:
                    yield from self.fields(each, f"{path}.{self.text(key)}".removeprefix("."))
        elif isinstance(value, list) and value and all(isinstance(each, dict) for each in value):
            for label, each in zip(self._labels(value), value, strict=True):
                yield from self.fields(each, f"{path}[{label}]")
        elif isinstance(value, list):
            items = [self.text(json.dumps(each)) for each in value if each not in _MARKS]
            if items:
                is_set = path.startswith(("status.", "metadata."))
                yield path, f"[{', '.join(sorted(items) if is_set else items)}]"
        elif value is not None:
            yield path, self.text(json.dumps(value, ensure_ascii=False))

    def _labels(self, items: list[Obj]) -> list[str]:
        """Label a list's items by type or name if those are unique, or else by position."""
        for key in ("type", "name"):
            labels = [self.text(str(each[key])) for each in items if key in each]
            if len(set(labels)) == len(items):
                return labels
        return [str(position) for position in range(len(items))]
