"""Checks the manifests of a scenario as far as that is possible without a cluster. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

import attrs
import orjson

from k8slite.api import schema
from k8slite.api.encoding import codec
from k8slite.api.kinds import KINDS, by_gvk
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.grammar.fields import TEXT, Invalid, at, list_of, mapping, option, shown, unknown
from k8slite.lab.objects.manifests import flatten

CHAOS_MESH: Final = "chaos-mesh.org/"


def is_chaos_mesh(manifest: Any) -> bool:
    """Whether this is a manifest of Chaos Mesh, which is a fault rather than an object."""
    return isinstance(manifest, Mapping) and str(manifest.get("apiVersion")).startswith(CHAOS_MESH)


def objects_of(manifest: Any, skip: Collection[str] = ()) -> list[Obj]:
    """The object of a manifest, or the items of a `List`, except for `skip`. Raises Invalid."""
    objects = []
    for path, item in flatten(manifest):
        with at(*path):
            if skip_name(obj := checked_object(item)) not in skip:
                _check_types(obj)
                objects.append(obj)
    return objects


def _check_types(obj: Obj) -> None:
    """Refuse what the API server cannot decode, such as a port in quotes."""
    kind = by_gvk(obj["apiVersion"], obj["kind"])
    if kind is None or kind.kind == "Secret":  # a saved scenario has placeholders for passwords
        return
    try:
        codec.decode(orjson.dumps(obj, str, orjson.OPT_NON_STR_KEYS), codec.JSON, kind)
    except ApiError as error:
        raise Invalid(error.message) from None


def checked_object(manifest: Any) -> Obj:
    """Return a single object, if its kind, name and fields are known. Raises Invalid."""
    if not isinstance(manifest, Mapping):
        raise Invalid(f"must be a manifest with apiVersion and kind, not {shown(manifest)}")
    for key in ("apiVersion", "kind"):
        if key not in manifest:
            raise Invalid(f"{key!r} is missing in the manifest")
        with at(key):
            TEXT.read(manifest[key])
    _check_kind(manifest["apiVersion"], manifest["kind"])
    with at("metadata"):
        metadata = mapping(manifest.get("metadata"))
        for key in ("name", "generateName", "namespace"):
            with at(key):
                TEXT.read(metadata.get(key) or "")
        if not metadata.get("name") and not metadata.get("generateName"):
            raise Invalid("'name' is missing")
    if kind := by_gvk(manifest["apiVersion"], manifest["kind"]):
        for error in unknown_fields(schema.type_of(kind), manifest):
            raise error
    return dict(manifest)


@attrs.frozen
class Selection:
    """Manifests from a file or directory, with a namespace or without some of the objects."""

    file: str = option(TEXT, "a file, a directory, or DIRECTORY/** to include subdirectories")
    namespace: str = option(TEXT, "the namespace of objects that name none, as with kubectl -n", "")
    skip: tuple[str, ...] = option(list_of(TEXT), "objects to leave out, as KIND.GROUP/NAME", ())

    def objects_of(self, manifest: Any) -> list[Obj]:
        return [in_namespace(obj, self.namespace) for obj in objects_of(manifest, self.skip)]


def written_title(data: Any) -> str:
    """Return a document's kind and name, or "" if they or its namespace are malformed."""
    match data:
        case {"kind": str(kind), "metadata": {"name": str(name), **metadata}} if name:
            return f"{kind} {name}" if isinstance(metadata.get("namespace") or "", str) else ""
    return ""


def skip_name(obj: Obj) -> str:
    kind = f"{obj['kind']}.{obj['apiVersion'].rpartition('/')[0]}".rstrip(".")
    return f"{kind}/{obj['metadata'].get('name') or obj['metadata']['generateName']}"


def in_namespace(obj: Obj, namespace: str) -> Obj:
    """Put an object into a namespace, if one is given, as `kubectl -n` does. Raises Invalid."""
    kind = by_gvk(obj["apiVersion"], obj["kind"])
    if not namespace or (kind and not kind.namespaced):
        return obj
    own = obj["metadata"].get("namespace") or namespace
    if kind and own != namespace:  # a custom kind may be skipped, or have no namespace at all
        message = f"{own!r} does not match the namespace {namespace!r}: leave out one of the two"
        raise Invalid(message, "metadata", "namespace")
    return {**obj, "metadata": {**obj["metadata"], "namespace": own}}


def unknown_fields(struct: schema.Type | None, value: Any, *path: str | int) -> Iterator[Invalid]:
    """Yield the misspelt fields of a built-in kind. All else is left to the API server."""
    if struct is None or not isinstance(value, Mapping):
        return
    for key, inner in value.items():
        field = struct.fields.get(key)
        if inner is None:  # kubectl drops it before anything validates it
            continue
        if field is None:
            yield Invalid(unknown("field", key, struct.fields), *path, key)
        elif field.code == "@" and field.shape == "":
            yield from unknown_fields(field.type, inner, *path, key)
        elif field.code == "@" and field.shape == "[" and isinstance(inner, list):
            for index, item in enumerate(inner):
                yield from unknown_fields(field.type, item, *path, key, index)


def _check_kind(api_version: str, kind: str) -> None:
    if api_version.startswith(CHAOS_MESH):
        raise Invalid(f"{kind} is a Chaos Mesh fault: make it a step", "kind")
    group = api_version.rpartition("/")[0]
    is_custom = "." in group and all(each.group != group for each in KINDS)
    if is_custom or by_gvk(api_version, kind):
        return
    versions = [each.api_version for each in KINDS if each.kind == kind]
    if versions:
        raise Invalid(f"{kind} is in {versions[0]!r}, not in {api_version!r}", "apiVersion")
    raise Invalid(unknown("kind", kind, [each.kind for each in KINDS]), "kind")
