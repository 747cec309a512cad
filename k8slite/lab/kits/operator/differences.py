"""Compares a run's objects with those of the fault-free runs (pure)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Final, Literal, NamedTuple

from k8slite.lab.checkers.object_history import History, Ref, ref_of
from k8slite.lab.kits.operator.views import Fields, View

VALUE_LENGTH_MAX: Final = 100
_NARRATIVE: Final = re.compile(
    r"(?i:message|msg|reason|error|attempt|retr(y|ie)|failures|history|reconciles|reconcile_?count)"
    r"|[./]last([A-Z_-]|$)|\.(action|operation|event|events|log|duration|elapsed)(\.|\[|$)"
    r"|conditions\[.*\]\.observedGeneration"
)
"""Fields of a status that tell how a state was reached, and so may differ after a fault."""
_LAST_ACTION: Final = re.compile(
    r'"(already.?)?(creat|updat|patch|replac|adopt|resum|sync|reconcil|unchang|appli|skipp)ed"'
    r'|"(already.?)?exist(s|ed|ing)"|"(create|update|resume|noop|none)"',
    re.IGNORECASE,
)
_LAST_ACTION_FLAG: Final = re.compile(r"\.(created|updated|changed|existed|adopted|resumed)$")
KOPF_RECORD: Final = re.compile(r"metadata\.annotations\.(kopf\..*|.*/last-handled-configuration)")
"""The fields in which kopf notes which changes it has handled."""
EFFECTS: Final = "<effects>"
"""The pseudo-field that stands for the number of creations and deletions of an object."""


class Expected(NamedTuple):
    """The expected state of an object, or of similarly named objects, from the fault-free runs."""

    key: Ref
    variants: Sequence[Sequence[Fields]]
    """The objects of each run. A run that equals any of them is right."""
    creations: int
    deletions: int
    masked: Sequence[str]
    """The fields that vary without any fault. The field "" is the number of objects."""


class Difference(NamedTuple):
    """A difference between an object and its state in the fault-free runs."""

    key: Ref
    kind: Literal["missing", "surplus", "field", "unfinished", "creations", "deletions"]
    """`unfinished`: kopf's own records say that it is going to call a handler."""
    path: str
    expected: str
    found: str
    names: Sequence[str] = ()

    @property
    def is_effect(self) -> bool:
        return self.kind in ("creations", "deletions")

    def __str__(self) -> str:
        key, expected, found = self.key, self.expected, self.found
        if self.is_effect:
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
    """Format differences as a diff, with `-` for the fault-free runs and `+` for this run."""
    lines: list[str] = []
    for key in dict.fromkeys(each.key for each in found):
        lines.append(f"  {key}")
        for each in (each for each in found if each.key == key):
            label = each.path or (each.kind if each.is_effect else "objects")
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


def is_report(path: str) -> bool:
    """Whether a field is an operator's report on its work, and not the work itself."""
    return path.startswith(("status.", "metadata.annotations."))


class Comparison(NamedTuple):
    """The differences from the fault-free runs, grouped by their effect on the verdict."""

    state: list[Difference]
    """Wrong objects and fields. The operator may still correct them."""
    effects: list[Difference]
    """Too many creations or deletions. Nothing can undo them."""
    tolerated: list[Difference]
    """Differences that no operator can avoid after this fault, and the `unfinished` ones."""


def compare(
    history: History, view: View, expected: Iterable[Expected], ignore: Sequence[str], missed: bool
) -> Comparison:
    """Compare a view with `expected`. `missed` means the operator missed an earlier step."""
    result = Comparison([], [], [])
    for wanted in expected:
        for each in (*_of_objects(wanted, view, ignore), *_of_effects(wanted, view)):
            is_unseen = missed and is_report(each.path)
            if is_unseen or each.kind == "unfinished" or _is_unavoidable(each, history):
                result.tolerated.append(each)
            else:
                (result.effects if each.is_effect else result.state).append(each)
    return result


def _is_unavoidable(difference: Difference, history: History) -> bool:
    key, faults = difference.key, history.faults
    if difference.is_effect and "time-travel" in faults:
        # What it creates from old data, it can delete again. What it deletes first is lost.
        writes = history.writes(faults["time-travel"])
        effects = [r.effect for r in writes if ref_of(r) == key and r.effect != "changed"]
        return difference.kind == "creations" or effects[:1] != ["deleted"]
    if difference.is_effect:
        # A Lease does not fence: until the old leader notices, it may do the same work again.
        return any(each.event == "resumed" for each in history.processes)
    # kopf notes a change as handled before it writes the status, and a crash in between loses it.
    crashes = (r for r in history.requests if "crash-after-write" in r.faults)
    return difference.path.startswith("status.") and any(
        ref_of(r)[:3] == key[:3] and any(map(KOPF_RECORD.fullmatch, r.changes)) for r in crashes
    )


def _of_objects(expected: Expected, view: View, ignore: Sequence[str]) -> list[Difference]:
    """The differences from the most similar of the undisturbed runs."""
    key = expected.key
    counts = list(map(len, expected.variants))
    objects = view.objects.get(key, ())
    names = view.real_names.get(key, ())
    if "" in expected.masked:
        return []
    if len(objects) < min(counts):
        return [Difference(key, "missing", "", str(min(counts)), str(len(objects)), names)]
    if len(objects) > max(counts):
        return [Difference(key, "surplus", "", str(max(counts)), str(len(objects)), names)]
    candidates = [
        [
            each
            for each in _of_fields(key, variant, objects)
            if each.path not in expected.masked and not is_ignored(ignore, key, each.path)
        ]
        for variant in expected.variants
        if len(variant) == len(objects)
    ]
    return min(candidates, key=len) if candidates else []


def _of_fields(key: Ref, wanted: Sequence[Fields], found: Sequence[Fields]) -> Iterator[Difference]:
    """The fields that differ. Objects with generated names are compared in any order."""
    for path in sorted({path for fields in (*wanted, *found) for path in fields}):
        old, new = (
            ", ".join(sorted(fields[path] for fields in group if path in fields))
            for group in (wanted, found)
        )
        if old != new and _is_progress_of_kopf(path, new):
            yield Difference(key, "unfinished", path, old, new)
        elif old != new and not _is_harmless(path, old, new):
            yield Difference(key, "field", path, old, new)


def _is_progress_of_kopf(path: str, value: str) -> bool:
    is_record = path.startswith("metadata.annotations.") and r"\"retries\":" in value
    return is_record or path.endswith("/last-handled-configuration") or ".kopf.progress." in path


def _is_harmless(path: str, expected: str, found: str) -> bool:
    """Whether a status or an annotation only tells how the operator reached the state."""
    if not is_report(path):
        return False
    if not expected or _NARRATIVE.search(path) or (found and _LAST_ACTION_FLAG.search(path)):
        return True
    return bool(_LAST_ACTION.fullmatch(expected) and _LAST_ACTION.fullmatch(found))


def _of_effects(expected: Expected, view: View) -> Iterator[Difference]:
    """The excess creations and deletions. Fewer are fine, as an operator may skip a state."""
    key = expected.key
    deletions = view.deletions.get(key, 0)
    creations = view.creations.get(key, 0)
    if deletions > expected.deletions and EFFECTS not in expected.masked:
        yield Difference(key, "deletions", "", str(expected.deletions), str(deletions))
    if creations > expected.creations and EFFECTS not in expected.masked:
        yield Difference(key, "creations", "", str(expected.creations), str(creations))
