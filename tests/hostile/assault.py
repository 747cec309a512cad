"""Creates, for every field of every kind, objects with extreme values, and deletes them again."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Iterator, Sequence
from functools import cache
from itertools import product
from pathlib import Path
from typing import NamedTuple

import trio
import yaml

import k8slite
from k8slite.api.kinds import RESOURCE_QUOTAS, SERVICE_ACCOUNTS, Kind, by_gvk
from k8slite.api.meta import Obj, copy, name
from k8slite.api.schema import Field, type_of
from k8slite.api.status import ApiError
from k8slite.client.api import Api
from k8slite.testing import ClusterConfig, SimCluster, run_cluster
from tests.differential.changes import VALUES, changes

HERE = Path(__file__).parent
TIMES = ("0001-01-01T00:00:01", "9999-12-31T23:59:59")
EXTREMES = {
    **VALUES,
    "s": ("a", "", "../名 %s[{\"'\\\r\n\0", "9" * 5000),
    "i": (0, -(2**31), 2**31 - 1),
    "l": (0, -(2**63), 2**63 - 1),
    "B": ("/wA=", ""),
    "t": tuple(f"{each}Z" for each in TIMES),
    "u": tuple(f"{each}.000000Z" for each in TIMES),
    "q": ("0", "-1", "1n", "9e99"),
    "x": (0, 2**31 - 1, "a", "0%", "9999999999%"),
}
NOTES = ("", "²", "9" * 5000, "-1", "true", "[null]", '{"a": {}}', "../\0")
NOTE_GROUPS = 10
BYSTANDERS = ("ConfigMap", "Secret", "Service", "Deployment", "PodDisruptionBudget")
"""Kinds with an ordinary object called "a", which the others may refer to or be selected by."""
NAMED_BY_RULE = ("CustomResourceDefinition", "APIService", "IPAddress")
BATCH = 40
SMALL = ClusterConfig(
    timings=None, raft_members=1, apiservers=1, schedulers=1, controller_managers=1, nodes=1
)


class Case(NamedTuple):
    """`title`: kind and path, such as Pod.spec.hostname."""

    title: str
    kind: Kind
    obj: Obj


def _read(*paths: Path) -> Iterator[tuple[Kind, Obj]]:
    for path in paths:
        for obj in yaml.safe_load_all(path.read_text()):
            kind = by_gvk(obj["apiVersion"], obj["kind"])
            if kind is not None and "watch" in kind.verbs:
                yield kind, obj


def bases() -> dict[Kind, Obj]:
    return dict(_read(HERE.parent / "differential/objects.yaml", HERE / "objects.yaml"))


def cases() -> Iterator[Case]:
    """The fields of pods are changed in pods only, not again in each template."""
    of_pods: set[Field] = set()
    for kind, base in (*bases().items(), *_read(HERE / "modes.yaml")):
        seen = {each for each in of_pods if each.owner.name == "core.v1.PodSpec"}
        type_ = type_of(kind)
        assert type_ is not None
        for number, (path, _, obj) in enumerate(changes(type_, base, seen, EXTREMES)):
            if kind.kind not in NAMED_BY_RULE and "metadata" in obj:
                obj["metadata"]["name"] = f"{name(obj)}-{number}"
            yield Case(".".join(map(str, (kind.kind, *path))), kind, obj)
        of_pods = of_pods or seen
        if kind.kind not in NAMED_BY_RULE:
            yield from _annotated(kind, base)


def _annotated(kind: Kind, base: Obj) -> Iterator[Case]:
    """Keys that components know, some at a time, as validation refuses a few."""
    for number, (text, first) in enumerate(product(NOTES, range(NOTE_GROUPS))):
        obj = copy(base)
        obj["metadata"]["name"] += f"-noted-{number}"
        for holder in (obj, (obj.get("spec") or {}).get("template") or {}):
            notes = dict.fromkeys(_known_keys()[first::NOTE_GROUPS], text)
            holder.get("metadata", {})["annotations"] = notes
        yield Case(f"{kind.kind}.metadata.annotations.known", kind, obj)


@cache
def _known_keys() -> list[str]:
    source = "".join(path.read_text() for path in Path(k8slite.__file__).parent.rglob("*.py"))
    return sorted({*re.findall(r'"([a-z0-9.-]+\.io/[\w.-]*\w)"', source)})


async def furnish(api: Api) -> None:
    """Create the bystanders, and a quota for objects that ask for two billion pods."""
    hard = {"pods": str(BATCH + 5), "persistentvolumeclaims": str(BATCH)}
    quota = {"metadata": {"name": "bound"}, "spec": {"hard": hard}}
    await api.create(RESOURCE_QUOTAS, quota, namespace="default")
    for kind, base in bases().items():
        if kind.kind in BYSTANDERS:
            await api.create(kind, {**base, "metadata": {"name": "a"}}, namespace="default")


async def assault(api: Api, batch: Sequence[Case], seconds: float) -> int:
    """Let the objects live for a while. Returns how many were accepted."""
    made = []
    for _, kind, obj in batch:
        if stored := await _unless_refused(api.create(kind, obj, namespace="default")):
            made.append((kind, name(stored)))
            if "status" in obj:
                patch = {"status": obj["status"]}
                await _unless_refused(api.patch(*made[-1], "default", patch, subresource="status"))
    await trio.sleep(seconds if made else 0)
    for kind, own in made:
        await _unless_refused(api.delete(kind, own, "default"))
    await trio.sleep(seconds / 4 if made else 0)
    for kind, own in made:
        await _unless_refused(api.patch(kind, own, "default", {"metadata": {"finalizers": None}}))
        await _unless_refused(api.delete(kind, own, "default", grace_period_seconds=0))
    return len(made)


async def _unless_refused(request: Awaitable[Obj]) -> Obj | None:
    try:
        return await request
    except ApiError as error:
        if error.code == 500 and "Error(" in error.message:  # an exception in a handler
            raise
        return None


def simulate(batch: Sequence[Case]) -> int:
    """`assault` on a new simulated cluster. Raises whatever ends a component."""

    async def scenario(cluster: SimCluster) -> int:
        api = cluster.client()
        await furnish(api)
        # Pods are refused until the controllers have made this account and counted the quota.
        await cluster.eventually(lambda: api.get(SERVICE_ACCOUNTS, "default", "default"))
        await trio.sleep(2)
        return await assault(api, batch, 20)

    return run_cluster(1, scenario, SMALL).result
