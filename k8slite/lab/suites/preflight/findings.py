"""The findings of the check: obstacles, and how the test cluster differs from the manifests."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import attrs

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.lab.objects.hooks import is_installed


@attrs.frozen
class Manifest:
    """An object from the user's files."""

    written: Obj
    """What is applied: the object as in its file, in the namespace of `-n`."""
    obj: Obj
    """The object as the API would store it, with its namespace and defaults."""
    place: str
    """FILE:LINE, or the directory of a kustomization."""
    own_metadata: Obj = attrs.Factory(dict)
    """Its metadata without the namespace of `-n`."""
    kustomization: Path | None = None


@attrs.frozen
class Obstacle:
    """Something that the user must change or provide."""

    file: str
    problem: str
    remedy: str = ""

    def __str__(self) -> str:
        text = ": ".join(filter(None, [self.file, self.problem]))
        return f"{text}\n  fix: {self.remedy}" if self.remedy else text


@attrs.frozen
class Supply:
    """Something that the temporary cluster adds: an object, or a property of its nodes."""

    kind: str
    name: str
    detail: str = ""
    obj: Obj | None = attrs.field(default=None, eq=False)
    replaces: Manifest | None = attrs.field(default=None, eq=False)
    """The user's object in whose place `obj` is applied."""

    @classmethod
    def of(cls, obj: Obj, detail: str = "") -> Supply:
        return cls(obj["kind"], meta.key(obj), detail, obj)

    def __str__(self) -> str:
        return f"{self.kind} {self.name}" + (f" ({self.detail})" if self.detail else "")


@attrs.frozen
class Findings:
    """All that the check has found."""

    obstacles: Sequence[Obstacle] = ()
    supplied: Sequence[Supply] = ()
    skipped: Sequence[Manifest] = ()
    warnings: Sequence[str] = ()
    """What could make the verdict differ from production."""
    expected: Sequence[Obstacle] = ()
    """What is missing so far, but may come from a setup command or an operator."""
    bypasses_routes: bool = False
    """Whether a warning says that the load does not take an Ingress or a route."""

    def lines(self) -> Iterator[str]:
        """Describe all except the obstacles."""
        yield from (f"supplied: {supply}" for supply in self.supplied)
        for manifest in self.skipped:
            why = "" if is_installed(manifest.obj) else ", a hook that `helm install` does not run"
            yield f"skipped: {title_of(manifest.obj)} ({manifest.place}){why}"
        yield from (f"warning: {warning}" for warning in self.warnings)
        yield from (f"left to --setup or an operator: {item.problem}" for item in self.expected)

    def to_json(self) -> dict[str, Any]:
        return {
            "obstacles": [attrs.asdict(obstacle) for obstacle in self.obstacles],
            "supplied": [
                {"kind": s.kind, "name": s.name, "detail": s.detail} for s in self.supplied
            ],
            "skipped": [
                {"kind": m.obj["kind"], "name": meta.key(m.obj), "file": m.place}
                for m in self.skipped
            ],
            "warnings": list(self.warnings),
            "expected": [attrs.asdict(obstacle) for obstacle in self.expected],
        }


class Obstructed(Exception):
    """The manifests cannot be deployed. The message lists all obstacles."""

    def __init__(self, findings: Findings) -> None:
        count = len(findings.obstacles)
        self.headline = f"the manifests have {count} obstacle{'s' * (count > 1)}"
        self.findings = findings
        warnings = (f"warning: {warning}" for warning in findings.warnings)
        super().__init__("\n".join([f"{self.headline}:", *map(str, findings.obstacles), *warnings]))


def title_of(obj: Obj) -> str:
    return f"{obj['kind']} {meta.key(obj)}"
