"""Compares the state of a run with the reference. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Final, Literal, NamedTuple

from k8slite.lab.explorer.history import Ref
from k8slite.lab.explorer.reference import EFFECTS, Reference, is_incidental
from k8slite.lab.explorer.views import Fields, View

__all__ = ["Difference", "differences", "extra_effects", "is_ignored", "lines_of"]

VALUE_LENGTH_MAX: Final = 100
_NARRATIVE: Final = re.compile(
    r"(?i:message|msg|reason|error|attempt|retr(y|ie)|failures|history|reconciles|reconcile_?count)"
    r"|[./]last([A-Z_-]|$)|\.(action|operation|event|events|log|duration|elapsed)(\.|\[|$)"
    r"|conditions\[.*\]\.observedGeneration"
)
"""Fields of a status that tell how the state came about, which may well differ."""
_DEEDS: Final = re.compile(
    r'"(already.?)?(creat|updat|patch|replac|adopt|resum|sync|reconcil|unchang|appli|skipp)ed"'
    r'|"(already.?)?exist(s|ed|ing)"|"(create|update|resume|noop|none)"',
    re.IGNORECASE,
)
_DEED_FLAG: Final = re.compile(r"\.(created|updated|changed|existed|adopted|resumed)$")


class Difference(NamedTuple):
    """One way in which an object is not as in the undisturbed runs."""

    key: Ref
    kind: Literal["missing", "surplus", "field", "unfinished", "creations", "deletions"]
    """`unfinished`: kopf's own records say that it is going to call a handler."""
    path: str
    expected: str
    found: str
    names: Sequence[str] = ()

    @property
    def subject(self) -> tuple[Ref, str]:
        """What the reference would list as noise."""
        return self.key, EFFECTS if self.kind in ("creations", "deletions") else self.path

    def __str__(self) -> str:
        key, expected, found = self.key, self.expected, self.found
        if self.kind in ("creations", "deletions"):
            verb = "created" if self.kind == "creations" else "deleted"
            return f"{key} was {verb} {_times(found)} instead of {_times(expected)}"
        if self.path:
            return f"{self.path} of {key} is {_short(found)} instead of {_short(expected)}"
        if {expected, found} == {"0", "1"}:
            return f"{key} is {'missing' if self.kind == 'missing' else 'left over'}"
        return f"there are {found} of {key} instead of {expected}"


def _times(count: str) -> str:
    return {"0": "never", "1": "once", "2": "twice"}.get(count, f"{count} times")


def _short(value: str) -> str:
    return f"{value[:VALUE_LENGTH_MAX]}..." if len(value) > VALUE_LENGTH_MAX else value or "unset"


def lines_of(found: Sequence[Difference]) -> list[str]:
    """A diff: `-` marks what the undisturbed runs had, and `+` what this run has."""
    lines: list[str] = []
    for key in dict.fromkeys(each.key for each in found):
        lines.append(f"  {key}")
        for each in (each for each in found if each.key == key):
            label = each.path or (each.kind if each.subject[1] else "objects")
            names = f" ({', '.join(each.names)})" if each.names and "*" in key.name else ""
            lines.append(f"-   {label}: {_short(each.expected)}")
            lines.append(f"+   {label}: {_short(each.found)}{names}")
    return lines


def is_ignored(patterns: Sequence[str], key: Ref, path: str = "") -> bool:
    """Whether the user has excluded an object (`configmaps/log-*`) or a field (`status.n`)."""
    names = [f"{each}/{key.name}" for each in (key.resource, key.resource.partition(".")[0])]
    for pattern in patterns:
        literal = pattern.replace("[", "[[]")
        if any(fnmatchcase(name, pattern) for name in names):
            return True
        if path and any(fnmatchcase(path, literal + rest) for rest in ("", ".*", "[[]*")):
            return True
    return False


def _judged(reference: Reference, view: View) -> list[Ref]:
    ignore = reference.subject.ignore
    return sorted(key for key in reference.touched | view.touched if not is_ignored(ignore, key))


def differences(reference: Reference, step: int, view: View) -> list[Difference]:
    """How the objects of the operator and the workload differ from those after this step."""
    found: list[Difference] = []
    for key in _judged(reference, view):
        objects = view.objects.get(key, ())
        groups = [each.objects.get(key, ()) for each in reference.views[step]]
        least, most = min(map(len, groups)), max(map(len, groups))
        if (key, "") in reference.noise:
            continue
        names = view.real_names.get(key, ())
        if len(objects) < least:
            found.append(Difference(key, "missing", "", str(least), str(len(objects)), names))
        elif len(objects) > most:
            found.append(Difference(key, "surplus", "", str(most), str(len(objects)), names))
        else:
            candidates = [
                list(_of_fields(reference, key, group, objects))
                for group in groups
                if len(group) == len(objects)
            ]
            found += sorted(candidates, key=len)[0] if candidates else []
    return found


def _of_fields(
    reference: Reference, key: Ref, expected: Sequence[Fields], found: Sequence[Fields]
) -> Iterator[Difference]:
    """Objects with generated names are interchangeable, so their values are compared as sets."""
    for path in sorted({path for fields in (*expected, *found) for path in fields}):
        wanted, seen = (
            ", ".join(sorted(fields[path] for fields in group if path in fields))
            for group in (expected, found)
        )
        if wanted == seen or is_ignored(reference.subject.ignore, key, path):
            continue
        if (key, path) in reference.noise:
            continue
        if _is_progress_of_kopf(path, seen):
            yield Difference(key, "unfinished", path, wanted, seen)
        elif not _is_harmless(path, wanted, seen):
            yield Difference(key, "field", path, wanted, seen)


def _is_progress_of_kopf(path: str, value: str) -> bool:
    is_record = path.startswith("metadata.annotations.") and r"\"retries\":" in value
    return is_record or path.endswith("/last-handled-configuration") or ".kopf.progress." in path


def _is_harmless(path: str, expected: str, found: str) -> bool:
    """Whether a status or an annotation merely tells of the detour that the operator took."""
    if not is_incidental(path):
        return False
    if not expected or _NARRATIVE.search(path) or (found and _DEED_FLAG.search(path)):
        return True
    return bool(_DEEDS.fullmatch(expected) and _DEEDS.fullmatch(found))


def extra_effects(reference: Reference, step: int, view: View) -> list[Difference]:
    """The creations and deletions until now that exceed those of all runs until after this step.

    Fewer are no mistake: an operator that has missed a state need not act on it.
    """
    found = []
    for key in _judged(reference, view):
        if (key, EFFECTS) in reference.noise:
            continue
        views = reference.views[step]
        deletions = max(each.deletions.get(key, 0) for each in views)
        creations = max(each.creations.get(key, 0) for each in views)
        if view.deletions.get(key, 0) > deletions:
            found.append(Difference(key, "deletions", "", str(deletions), str(view.deletions[key])))
        if view.creations.get(key, 0) > creations:
            found.append(Difference(key, "creations", "", str(creations), str(view.creations[key])))
    return found
