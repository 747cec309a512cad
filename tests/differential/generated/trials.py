"""Series of writes to one custom resource, by several field managers and in two API versions."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Any, NamedTuple

import orjson

from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS
from k8slite.api.meta import Obj, copy
from tests.differential.generated import schemas
from tests.differential.requests import MEDIA, Request

GROUP = "generated.example"
VERBS = {
    "create": ("POST", "", ""),
    "apply": ("PATCH", "apply", ""),
    "force": ("PATCH", "apply", "&force=true"),
    "merge": ("PATCH", "merge", ""),
    "replace": ("PUT", "", ""),
}
"""The method, media type and extra query of each verb."""


class Write(NamedTuple):
    """`fields` is the object without apiVersion, kind and metadata."""

    verb: str
    manager: str
    fields: Obj
    version: str = "v1"
    part: str = ""
    """`/status`, or empty for the object itself."""
    is_dry_run: bool = False


class Trial(NamedTuple):
    """Writes to an object that does not exist at first. `versions` has the schemas of v1 and v2."""

    plural: str
    versions: list[Obj]
    has_status: bool
    writes: list[Write]

    def dumps(self) -> str:
        return orjson.dumps(self, default=list).decode()

    @classmethod
    def loads(cls, text: str) -> Trial:
        plural, versions, has_status, writes = orjson.loads(text)
        return cls(plural, versions, has_status, [Write(*write) for write in writes])

    def definition(self) -> Request:
        versions = [
            {"name": f"v{number}", "served": True, "storage": number == 1}
            | {"schema": {"openAPIV3Schema": schema}}
            | ({"subresources": {"status": {}}} if self.has_status else {})
            for number, schema in enumerate(self.versions, 1)
        ]
        names = {"plural": self.plural, "singular": f"{self.plural}-1", "kind": self.plural.title()}
        spec = {"group": GROUP, "scope": "Cluster", "names": names, "versions": versions}
        body = {"metadata": {"name": f"{self.plural}.{GROUP}"}, "spec": spec}
        return Request(self.plural, "POST", CUSTOM_RESOURCE_DEFINITIONS.path(), body)

    def requests(self, name: str) -> Iterator[Request]:
        """Yield a request for each write. Its title is the trial up to that write."""
        for count, write in enumerate(self.writes, 1):
            method, media, query = VERBS[write.verb]
            path = f"/apis/{GROUP}/{write.version}/{self.plural}"
            path += "" if method == "POST" else f"/{name}{write.part}"
            path += f"?fieldManager={write.manager}{query}{'&dryRun=All' * write.is_dry_run}"
            body = {"apiVersion": f"{GROUP}/{write.version}", "kind": self.plural.title()}
            body |= {"metadata": {"name": name}, **write.fields}
            title = self._replace(writes=self.writes[:count]).dumps()
            yield Request(title, method, path, body, MEDIA[media])


def random_kind(rng: Random, plural: str) -> Trial:
    """Return a trial without writes."""
    root = {"type": "object", "properties": {"spec": schemas.random_schema(rng)}}
    if rng.random() < 0.3:
        root["properties"]["status"] = schemas.random_schema(rng, 1)
    if rng.random() < 0.1:
        root[schemas.PRESERVE] = True
    versions = [root, schemas.other_version(rng, root)] if rng.random() < 0.3 else [root]
    has_status = "status" in root["properties"] and rng.random() < 0.6
    return Trial(plural, versions, has_status, [])


def random_trials(rng: Random, kind: Trial) -> Iterator[Trial]:
    every = range(len(kind.versions))
    for verb in ("create", "apply"):
        for junk in (0, 0.04):
            yield kind._replace(writes=[_write(rng, kind, every, verb, "a", None, junk)])
    # Kubernetes often fails if managers use versions with different fields, which ends the trial.
    for versions in (every, every[:1], every[-1:], every[-1:]):
        first = _write(rng, kind, versions, rng.choice(("apply", "apply", "create")), "a", None, 0)
        writes = [first._replace(is_dry_run=False, part="")]
        for _ in range(4):
            verb = rng.choice(("apply", "apply", "apply", "force", "merge", "replace"))
            old = rng.choice(writes).fields if rng.random() < 0.7 else None
            writes.append(_write(rng, kind, versions, verb, rng.choice("aabc"), old, 0.02))
        yield kind._replace(writes=writes)


def _write(
    rng: Random, kind: Trial, versions: range, verb: str, manager: str, old: Any, junk: float
) -> Write:
    number = rng.choice(versions)
    schema = kind.versions[number]
    fields = schemas.value(rng, schema, junk) if old is None else schemas.changed(rng, schema, old)
    is_status = kind.has_status and verb != "create" and rng.random() < 0.25
    return Write(
        verb,
        manager,
        fields if isinstance(fields, dict) else {},
        f"v{number + 1}",
        "/status" if is_status else "",
        is_dry_run=rng.random() < 0.15,
    )


def smaller(trial: Trial) -> Iterator[Trial]:
    """Yield the trial without one of its earlier writes, or without one part of a value."""
    writes = trial.writes
    for index in range(len(writes) - 1):
        yield trial._replace(writes=[*writes[:index], *writes[index + 1 :]])
    for index, write in enumerate(writes):
        for path in places(write.fields):
            fields = copy(write.fields)
            del at(fields, path[:-1])[path[-1]]
            shorter = write._replace(fields=fields)
            yield trial._replace(writes=[*writes[:index], shorter, *writes[index + 1 :]])


def places(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    """Yield the path of everything inside a value, parents first."""
    if isinstance(value, dict | list):
        for key in value if isinstance(value, dict) else range(len(value)):
            yield (*path, key)
            yield from places(value[key], (*path, key))


def leaves(value: Any, path: str) -> Iterator[str]:
    """Yield each innermost value as a fact, such as `.spec.a = 1`."""
    if value and isinstance(value, dict | list):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from leaves(inner, f"{path}.{key}")
    else:
        yield f"{path} = {value!r}"


def at(value: Any, path: tuple[Any, ...]) -> Any:
    """Return the value at a path, or None if there is none."""
    try:
        for key in path:
            value = value[key]
    except (KeyError, IndexError, TypeError):
        return None
    return value
