"""Records the objects that a database's fixes may name, with the present values of their fields."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, Kind
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.fields import matching
from k8slite.lab.engines.broker import Broker
from k8slite.lab.engines.operators import OPERATORS, ConfigFile, Lines
from k8slite.lab.journal.application_records import DatabaseObject
from k8slite.lab.kits.database.fixes import service_key
from k8slite.lab.objects.client import kind_named
from k8slite.lab.workloads.application.pool import Pool
from raftkv.base.starvation import stretched

RESOURCE: Final = matching(
    r"(\w+\.[-.a-z0-9]+/[-.a-z0-9]+)?", "KIND.GROUP/NAME, such as Cluster.example.com/db"
)
SERVICES: Final = KIND["services"]
DEPLOYMENTS: Final = KIND["deployments.apps"]
READ_SECONDS: Final = 10.0
MAY_BE_SECRET: Final = re.compile(r"(?i)pass|auth|secret|token|user|rename|module|://")
"""Finds the lines of a server's configuration that a patch must not repeat."""
HAS_SECRET: Final = re.compile(
    r"""(?i)(pass\w*|token|secret|seed|key|jaas\S*)["']?\s*[:= ]\s*(?!\$[a-z_{])\S|://[^/\s]*@"""
)
"""Finds a secret in a broker's configuration file, unless it comes from a variable."""


async def record_config_files(api: Client, pool: Pool, broker: Broker) -> None:
    """Record the files of the members' ConfigMaps that a fix may patch."""
    with trio.move_on_after(stretched(READ_SECONDS)), contextlib.suppress(*REQUEST_ERRORS):
        volumes = ((pod, v) for pod in pool.listed for v in pod.obj["spec"].get("volumes") or ())
        places = {(v["configMap"]["name"], pod.namespace) for pod, v in volumes if "configMap" in v}
        for place in sorted(places):
            config = await api.get(KIND["configmaps"], *place)
            if files := config_files_of(config, broker):
                _record(pool, KIND["configmaps"], config, files)


def config_files_of(config: Obj, broker: Broker) -> dict[str, str]:
    """Leave out what a patch must not repeat, and what a controller would overwrite."""
    files = {} if meta.controller_of(config) else config.get("data") or {}
    named = {name: text for name, text in files.items() if broker.config_file.fullmatch(name)}
    return {name: text for name, text in named.items() if not HAS_SECRET.search(text)}


def _record(
    pool: Pool, kind: Kind, obj: Obj, fields: Mapping[str, Any], is_resource: bool = False
) -> None:
    names = (kind.api_version, kind.kind, meta.namespace(obj), meta.name(obj))
    pool.journal.write(DatabaseObject(pool.journal.now(), pool.load, *names, fields, is_resource))


async def record_objects(api: Client, pool: Pool, resource: str, hosts: Sequence[str]) -> None:
    """Record the custom resource, and the Services among `hosts`, as far as they can be read."""
    if not pool.listed:
        return
    namespace = pool.listed[0].namespace
    record = partial(_record, pool)

    async def record_resource() -> None:
        word, _, name = resource.partition("/")
        if not (kind := await kind_named(api, word)):
            return
        obj = await api.get(kind, name, namespace if kind.namespaced else None)
        record(kind, obj, fields_of(obj, kind.group), is_resource=True)
        place = OPERATORS[kind.group].settings_in if kind.group in OPERATORS else None
        if isinstance(place, ConfigFile) and (name := value_at(obj, place.path)):
            config = await api.get(KIND["configmaps"], name, namespace)
            text = (config.get("data") or {}).get(place.key)
            record(KIND["configmaps"], config, {} if _hides([text]) else {place.key: text})

    async def record_configs() -> None:
        group = resource.partition("/")[0].partition(".")[2]
        for config in OPERATORS[group].configs if group in OPERATORS else ():
            paths = [path for fields in config.fields.values() for path in fields]
            pods = (await api.list(KIND["pods"])).items
            places = _named_by(config.variable, pods)
            if len(places) == 1 and (kind := await kind_named(api, config.kind.lower())):
                obj = await api.get(kind, *min(places))
                record(kind, obj, {path: value_at(obj, path) for path in paths})
                for deployment in (await api.list(DEPLOYMENTS)).items:
                    pod = {**deployment, "spec": deployment["spec"]["template"]["spec"]}
                    if _named_by(config.variable, [pod]) == places:
                        record(DEPLOYMENTS, deployment, {})
                return

    async def record_services() -> None:
        wanted = {service_key(host, namespace) for host in hosts}
        for service in (await api.list(SERVICES)).items:
            if meta.key(service) in wanted:
                record(SERVICES, service, {"spec.selector": service["spec"].get("selector")})

    with trio.move_on_after(stretched(READ_SECONDS)):
        with contextlib.suppress(*REQUEST_ERRORS):
            if resource:
                await record_resource()
        with contextlib.suppress(*REQUEST_ERRORS):
            await record_services()
        with contextlib.suppress(*REQUEST_ERRORS):
            await record_configs()


def _named_by(variable: str, pods: Sequence[Obj]) -> set[tuple[str, str]]:
    """The name and namespace of each object that a variable names, as NAME or NAMESPACE/NAME."""
    found = set()
    for pod in pods:
        for entry in (e for c in pod["spec"]["containers"] for e in c.get("env") or ()):
            if entry["name"] == variable and entry.get("value"):
                namespace, _, name = entry["value"].rpartition("/")
                found.add((name, namespace or meta.namespace(pod)))
    return found


def fields_of(resource: Obj, group: str) -> dict[str, Any]:
    """The present values of the fields that the fixes of a known operator change."""
    if not (operator := OPERATORS.get(group)):
        return {}
    fields = {path: value_at(resource, path) for path in operator.paths}
    # Only whether a repair's field is set matters, and its value could hold a password.
    repaired = (repair.path for repair in operator.repairs.values() if repair.path)
    fields |= {path: bool(value_at(resource, path)) for path in repaired}
    place = operator.settings_in
    value = value_at(resource, place.path) if place else None
    if isinstance(place, ConfigFile) or (isinstance(place, Lines) and not _hides(value or ())):
        fields[place.path] = value
    return fields


def value_at(obj: Any, path: str) -> Any:
    for key in path.split("."):
        obj = obj.get(key) if isinstance(obj, dict) else None
    return obj


def _hides(lines: Iterable[Any]) -> bool:
    return any(MAY_BE_SECRET.search(str(line)) for line in lines)
