"""Selects the crash points that a search must cover. Pure."""

from __future__ import annotations

from collections.abc import Sequence

import attrs

from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.base.path_patterns import matches
from k8slite.lab.faults.points import Point
from k8slite.lab.tools.search.planned_fault import Occasion, Stage
from k8slite.lab.tools.search.space import Group


def _word_of(stage: Stage) -> str:
    return stage.value.replace(" ", "-")


@attrs.frozen
class Scope:
    """The applications whose crash points are tested, and the user's exclusions."""

    groups: tuple[Group, ...] = ()
    skipped_stages: tuple[str, ...] = ()
    """Stages, and names of tasks."""
    skipped_paths: tuple[str, ...] = ()
    until_covered: bool = False
    """Whether the search runs until coverage is complete, and is inconclusive if cut short."""

    def with_groups(self, groups: Sequence[Group]) -> Scope:
        # Plugin options are not used at crash points, and may not be serializable.
        traced = (attrs.evolve(each, options=()) for each in groups if each.point_kinds)
        return attrs.evolve(self, groups=tuple(traced))

    def check(self, tasks: Sequence[str]) -> None:
        """Raise Invalid for a stage that does not exist, or an empty pattern."""
        known = [*map(_word_of, Stage), *tasks]
        for word in self.skipped_stages:
            if word not in known:
                raise Invalid(f"--skip-stages: {unknown('stage or task', word, known)}")
        if "" in self.skipped_paths:
            raise Invalid("--skip-paths: a pattern is empty; write one such as '*.pid'")

    def has_occasion(self, occasion: Occasion) -> bool:
        return not {_word_of(occasion.stage), str(occasion)} & set(self.skipped_stages)

    def has_point(self, point: Point) -> bool:
        return not any(skips(pattern, point) for pattern in self.skipped_paths)


def skips(pattern: str, point: Point) -> bool:
    """Whether a pattern matches a point's file or one of its parent directories."""
    pattern = pattern.rstrip("/")
    paths = filter(None, (point.path, point.to))
    return any(matches(pattern, path) or matches(f"{pattern}/*", path) for path in paths)
