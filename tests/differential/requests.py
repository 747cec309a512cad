"""Requests that try every field and verb of each kind in `objects.yaml`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import orjson
import yaml

from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj
from k8slite.api.schema import Field, type_of
from tests.differential.changes import changes

MEDIA = {
    "": "application/json",
    "yaml": "application/yaml",
    "text": "text/plain",
    "json": "application/json-patch+json",
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "apply": "application/apply-patch+yaml",
    "table": "application/json;as=Table;g=meta.k8s.io;v=v1",
    "metadata": "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1",
    "metadatalist": "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1",
}


class Request(NamedTuple):
    """`media`: the type of the body or, with GET, of the answer. `user`: whom to impersonate."""

    title: str
    method: str
    path: str
    body: Any = None
    media: str = MEDIA[""]
    user: str = ""


def by_kind() -> dict[str, list[Request]]:
    seen: set[Field] = set()
    accounts = "/api/v1/namespaces/default/serviceaccounts"
    found = {"Pod": [Request("account", "POST", accounts, {"metadata": {"name": "default"}})]}
    for base in yaml.safe_load_all(Path(__file__).with_name("objects.yaml").read_text()):
        found.setdefault(base["kind"], []).extend(_requests(base, seen))
    return found


def _requests(base: Obj, seen: set[Field]) -> Iterator[Request]:
    kind = by_gvk(base["apiVersion"], base["kind"])
    assert kind is not None
    type_ = type_of(kind)
    assert type_ is not None
    collection, own = kind.path("default"), kind.path("default", base["metadata"]["name"])
    cases = [
        (f"{'.'.join(map(str, path))} = {orjson.dumps(value).decode()}", path[0], obj)
        for path, value, obj in changes(type_, base, seen)
    ]
    for title, part, obj in cases:
        if part != "status":
            yield Request(f"create {title}", "POST", f"{collection}?dryRun=All", obj)
    yield Request("create", "POST", collection, base)
    for title, part, obj in cases if kind.persisted else ():
        path = f"{own}{'/status' if part == 'status' else ''}?dryRun=All"
        yield Request(f"update {title}", "PUT", path, obj)
        yield Request(
            f"apply {title}", "PATCH", f"{path}&fieldManager=m&force=true", obj, MEDIA["apply"]
        )
    if kind.persisted:
        yield from _verbs(base, collection, own)


def _verbs(base: Obj, collection: str, own: str) -> Iterator[Request]:
    """What kinds differ in apart from their fields: names, rules of PUT, tables, deletion."""
    for name in ("A_b", "a.b", "1", "a:b", "a" * 64, "a" * 254):
        renamed = {**base, "metadata": {"name": name}}
        yield Request(f"create {name:.9}", "POST", f"{collection}?dryRun=All", renamed)
    yield Request("create again", "POST", collection, base)
    absent = {**base, "metadata": {"name": "absent"}}
    yield Request("update an absent one", "PUT", f"{collection}/absent?dryRun=All", absent)
    unversioned = {**base, "metadata": {**base["metadata"], "resourceVersion": ""}}
    yield Request("update without a version", "PUT", f"{own}?dryRun=All", unversioned)
    yield Request("label", "PATCH", own, {"metadata": {"labels": {"l": "v"}}}, MEDIA["merge"])
    yield Request("table", "GET", f"{own}?includeObject=None", media=MEDIA["table"])
    yield Request("scale", "GET", f"{own}/scale")
    for field in ("metadata.namespace", "spec.unknown"):
        yield Request(field, "GET", f"{collection}?resourceVersion=0&fieldSelector={field}=none")
    yield Request("delete", "DELETE", own)
    if "/customresourcedefinitions/" not in own:  # it would race with the server's own clean-up
        yield Request("finalize", "PATCH", own, {"metadata": {"finalizers": None}}, MEDIA["merge"])
