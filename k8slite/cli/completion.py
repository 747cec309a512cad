"""Shell completion for `k8slite` arguments, such as clusters, targets and scenarios."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from k8slite.cli.common import DEFAULT_NAME
from k8slite.cluster.nodes.machines import node_names, zone_of
from k8slite.cluster.settings.spec import LEADERS, RUNTIMES, ClusterSpec, components
from k8slite.cluster.settings.store_backends import find_store, store_names
from k8slite.cluster.state.layout import Layout, NoSuchCluster, find, known
from raftkv.base.cli.completion import paths

SHIPPED: Final = Path(__file__).parents[1] / "lab" / "scenario" / "shipped"
"""The shipped scenarios. Importing their own module would double the time of a TAB."""
API_SECONDS: Final = 1.0
METADATA: Final = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
SELECTIONS: Final = ("leader", "follower", "followers", "any", "all", "minority", "majority")


def values(
    command: str, action: argparse.Action, word: str, given: argparse.Namespace
) -> Iterable[str] | None:
    """The values that an argument can have, or None. See `raftkv.base.cli.completion.Values`."""
    cluster = getattr(given, "name", None) or DEFAULT_NAME
    match command, action.option_strings[-1] if action.option_strings else action.metavar:
        case _, "--name" if command != "restore":
            return [name for name, _ in known()]
        case ("chaos run" | "chaos search", "FILE") | (_, "--scenario"):
            return [*_shipped(), *paths(word, (".yaml", ".yml", ".json"))]
        case "chaos scenarios", "NAME":
            return _shipped()
        case "trash restore" | "trash discard", "ID":
            from k8slite.cluster.trash import Trash

            return Trash(find(cluster)).ids()
        case "logs", "TARGET":
            return [*_components(_spec_of(cluster)), "supervisor", "all"]
        case "restart", "TARGET":
            return _components(_spec_of(cluster))
        case "remove" | "replace", "TARGET":
            return [f"control-plane-{number}" for number in _spec_of(cluster).plane_numbers]
        case _, "TARGET" | "PEER" | "--group":
            return _last_of_list(word, _targets(cluster, word.rpartition(",")[2]))
        case _, "NODE":
            return node_names(_spec_of(cluster))
        case _, "--runtime":
            return RUNTIMES
        case _, "--store":
            names = store_names()
            return [f"{name}=" if find_store(name).backend.argument else name for name in names]
        case _, argument:
            return _of_laboratory(command, str(argument), word)


def _of_laboratory(command: str, argument: str, word: str) -> Iterable[str] | None:
    """List completions from the chaos lab's tables, importing only the table that is needed."""
    match command, argument:
        case "chaos client", "NAME":
            from k8slite.lab.workloads.clients import READY_MADE

            return READY_MADE
        case "chaos search", "--faults":
            from k8slite.lab.tools.search.fault_kinds import KINDS

            return _last_of_list(word, ["fair", *KINDS])
        case "chaos check", "--workload":
            from k8slite.cli.chaos_check import WORKLOADS

            return WORKLOADS
        case "chaos check", "--isolation":
            from k8slite.lab.kits.history.transactions.levels import LEVELS

            return LEVELS
        case "chaos api", "FAULT":
            from k8slite.lab.faults.options import options_of
            from k8slite.lab.faults.vocabulary import FAULTS

            return list(options_of(FAULTS["api"])[0].type.schema["enum"])
    return None


def _shipped() -> list[str]:
    return sorted(path.stem for path in SHIPPED.glob("*.yaml"))


def _last_of_list(word: str, items: Iterable[str]) -> list[str]:
    """Complete the last element of the comma-separated list `word` with each of `items`."""
    return [word[: word.rfind(",") + 1] + item for item in items]


def _spec_of(cluster: str) -> ClusterSpec:
    """The stored spec of a cluster, or the default one if there is no such cluster."""
    try:
        return find(cluster).read()[0]
    except (NoSuchCluster, ValueError):
        return ClusterSpec()


def _components(spec: ClusterSpec) -> list[str]:
    """The targets of `logs` and `restart`."""
    roles = dict.fromkeys(each.role for each in components(spec))
    leaders = [name for name, role in LEADERS.items() if role in roles]
    return [*leaders, *roles, "control-plane", *_numbered(spec), *node_names(spec)]


def _numbered(spec: ClusterSpec) -> Iterator[str]:
    yield from (each.name for each in components(spec))
    yield from (f"control-plane-{number}" for number in spec.plane_numbers)
    yield from (f"node-{number}" for number in spec.node_numbers)


def _targets(cluster: str, word: str) -> Iterator[str]:
    """The targets of faults. The cluster is asked only after `pod:`, `pods:` or `lease:`."""
    from k8slite.lab.targets.notation import parse_target

    kind, colon, _ = word.partition(":")
    if colon and kind in ("pod", "pods", "lease"):
        with contextlib.suppress(Exception):  # Whatever ails the cluster, a TAB stays silent.
            yield from _objects(find(cluster), kind)
        return
    spec = _spec_of(cluster)
    yield from _numbered(spec)
    roles = [each.role for each in components(spec)]
    machines = ["control-plane", "node"] if spec.nodes else ["control-plane"]
    for role in dict.fromkeys([*roles, *machines]):
        for which in SELECTIONS:
            with contextlib.suppress(ValueError):  # Only some roles elect a leader.
                yield str(parse_target(f"{role}-{which}"))
    for number in spec.node_numbers:
        yield f"zone:{zone_of(spec, number)}"
        if (name := spec.node_name(number)) != f"node-{number}":
            yield f"host:{name}"
            with contextlib.suppress(ValueError):  # Names like kind's need no prefix.
                parse_target(name)
                yield name
    yield from ("pod:", "pods:", "lease:")


def _objects(layout: Layout, kind: str) -> list[str]:
    """The targets of one kind that the API server knows: pods, their labels, or Leases."""
    from k8slite.lab.worlds.fixtures.rest import Rest

    if not layout.is_running():  # Another cluster may have its port now.
        return []
    path = "/apis/coordination.k8s.io/v1/leases" if kind == "lease" else "/api/v1/pods"
    with contextlib.closing(Rest(layout)) as rest, rest.limited(API_SECONDS):
        items = rest.request("GET", f"{path}?resourceVersion=0", accept=METADATA)["items"]
    found = set()
    for each in (item["metadata"] for item in items):
        labels = [f"{key}={value}" for key, value in each.get("labels", {}).items()]
        names = labels if kind == "pods" else [each["name"]]
        found |= {f"{kind}:{each['namespace']}/{name}" for name in names}
    return sorted(found)
