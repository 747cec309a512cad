"""Orders the sources of `-f`, so that a chart's hooks find what the other sources provide."""

from __future__ import annotations

from collections.abc import Sequence

from k8slite.api.meta import Obj
from k8slite.lab.objects.hooks import PRE_INSTALL, events_of
from k8slite.lab.suites.preflight.custom_kinds import defined_kinds, group_of
from k8slite.lab.suites.preflight.findings import title_of
from k8slite.lab.suites.preflight.sources import Source


def in_stages(sources: Sequence[Source]) -> list[list[Source]]:
    """Group the sources that are applied together. The first group may be empty.

    A pre-install hook, such as a migration, may need a database or a Secret from another source. So
    those sources come first, unless they need a chart's CRD or redefine one of its objects.
    """
    charts = [source for source in sources if any(map(_is_pre_install, _objects(source)))]
    released = [obj for chart in charts for obj in _objects(chart)]
    kinds = defined_kinds(released)
    titles = set(map(title_of, released))

    def needs_chart(source: Source) -> bool:
        return any((group_of(obj), obj["kind"]) in kinds for obj in _objects(source))

    def overlaps_chart(source: Source) -> bool:
        return any(
            title_of(obj) in titles for obj in _objects(source) if obj["kind"] != "Namespace"
        )

    late = [source for source in sources if overlaps_chart(source) or needs_chart(source)]
    late.sort(key=lambda source: source not in charts and needs_chart(source))
    return [[source for source in sources if source not in late], *([source] for source in late)]


def _objects(source: Source) -> list[Obj]:
    return [manifest.obj for manifest in source.manifests]


def _is_pre_install(obj: Obj) -> bool:
    return PRE_INSTALL in events_of(obj)
