"""Updates managed taints of a node without changing others (pure)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from k8slite.api.meta import Obj


def taint(key: str, effect: str, time_added: str | None = None) -> Obj:
    result: Obj = {"key": key, "effect": effect}
    if time_added:
        result["timeAdded"] = time_added
    return result


def replace_taints(
    taints: Sequence[Obj], managed: Iterable[tuple[str, str]], wanted: Sequence[Obj]
) -> list[Obj]:
    """Replace the managed taints, given as (key, effect), by the wanted ones.

    Existing taints keep their `timeAdded`.
    """
    ours = list(managed)
    chosen = {(t["key"], t["effect"]): t for t in wanted}
    result = []
    for one in taints:
        identity = one["key"], one["effect"]
        if identity not in ours:
            result.append(one)
        elif identity in chosen:
            result.append(one)
            del chosen[identity]
    return [*result, *chosen.values()]
