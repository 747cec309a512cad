"""Selects the parts of a cluster's objects in which `Passwords` can find passwords. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from k8slite.lab.journal.secrets.output import HINT
from k8slite.lab.journal.secrets.passwords import is_password_name

CONTAINER_FIELDS: Final = (
    "name", "image", "env", "command", "args", "lifecycle", "livenessProbe", "readinessProbe",
    "startupProbe",
)  # fmt: skip
WHOLE_LENGTH_MAX: Final = 8 << 10
SEARCHED_LENGTH_MAX: Final = 128 << 10


class ObjectReader:
    """Remembers what it has seen, because replicas and status updates repeat the same parts."""

    def __init__(self) -> None:
        self._seen: set[int] = set()
        self._entries: dict[tuple[str, str, str], str] = {}
        """The single-line entries of ConfigMaps, by namespace, name and key."""
        self._password_entries: set[tuple[str, str, str]] = set()
        """The entries that a pod uses as the value of a variable such as DB_PASSWORD."""

    def news_in(self, kind: str, obj: Mapping[str, Any]) -> list[Any]:
        """Return the documents to learn from a Secret, a ConfigMap or a pod."""
        news = []
        for document in self._documents(kind, obj):
            if (digest := hash(repr(document))) not in self._seen:
                self._seen.add(digest)
                news.append(document)
        return news

    def _documents(self, kind: str, obj: Mapping[str, Any]) -> Iterator[Any]:
        metadata = obj["metadata"]
        namespace = metadata.get("namespace", "")
        name = metadata["name"]
        yield {"kind": kind, "metadata": {"namespace": namespace, "name": name}}
        if kind == "Secret":
            yield {"kind": kind, "data": obj.get("data")}
        elif kind == "ConfigMap":
            yield from self._config_documents(namespace, name, obj.get("data") or {})
        else:
            yield {"labels": metadata.get("labels") or {}}
            for field in ("initContainers", "containers", "ephemeralContainers"):
                for container in obj.get("spec", {}).get(field) or ():
                    yield {key: container[key] for key in CONTAINER_FIELDS if key in container}
                    yield from self._referenced_passwords(namespace, container)

    def _config_documents(
        self, namespace: str, name: str, data: Mapping[str, str]
    ) -> Iterator[Any]:
        for key, text in data.items():
            entry = namespace, name, key
            yield {"data": {key: _abridged(text)}}
            if "\n" not in text.strip():
                self._entries[entry] = text
            if entry in self._password_entries:
                yield {"password": text}

    def _referenced_passwords(self, namespace: str, container: Mapping[str, Any]) -> Iterator[Any]:
        for variable in container.get("env") or ():
            reference = (variable.get("valueFrom") or {}).get("configMapKeyRef")
            if reference and is_password_name(variable["name"]):
                entry = namespace, reference.get("name", ""), reference["key"]
                self._password_entries.add(entry)
                if entry in self._entries:
                    yield {"password": self._entries[entry]}


def _abridged(text: str) -> str:
    """Shorten a long entry of a ConfigMap, such as a dashboard, whose search would stall loads."""
    if len(text) <= WHOLE_LENGTH_MAX:
        return text
    lines = (line for line in text.splitlines() if HINT.search(line.lower()))
    return "\n".join(lines)[:SEARCHED_LENGTH_MAX]
