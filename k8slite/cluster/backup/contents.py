"""Validates an entire backup without writing anything."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import IO, Final

import attrs
import orjson
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from k8slite.api.meta import Obj
from k8slite.apiserver.objects import ROOT, encode, parse_key, resource_prefix
from k8slite.apiserver.store.base import Item
from k8slite.apiserver.store.encryption import Chosen, Encryption, Undecipherable, read_encryption
from k8slite.cluster.backup import archive, objects, settings, sparse
from k8slite.cluster.backup.archive import BadBackup
from k8slite.cluster.backup.manifest import Manifest
from k8slite.cluster.backup.relocation import (
    RESOURCES,
    Key,
    Site,
    relocate,
    volume_names,
    volumes_on_devices,
    volumes_on_nodes,
)
from k8slite.cluster.state.stored_text import decode_stored
from raftkv.errors import KvError
from raftkv.recovery import summarize_etcd

NEEDED: Final = ("ca.crt", "ca.key", "service-accounts.key")
"""The files of `pki/` that a backup needs, or the objects' certificates and tokens are void."""
BLOCK_BYTES: Final = 4096


@attrs.frozen
class Contents:
    """A backup's contents, without its directory trees. `files` is keyed by archive name."""

    manifest: Manifest
    files: Mapping[str, bytes]
    items: list[Item]
    encryption: Encryption
    snapshot: bytes = b""
    """The store of an upstream cluster, whose backup has no `items`."""

    @property
    def count(self) -> int:
        """The number of objects. Raises KvError if the snapshot is damaged."""
        return len(summarize_etcd(self.snapshot).keys if self.snapshot else self.items)

    @property
    def site(self) -> Site:
        return Site(self.manifest.spec, self.manifest.place, self.manifest.directory)

    def below(self, directory: str) -> dict[str, bytes]:
        """The files in a directory of the archive, by their paths in it."""
        return _below(self.files, directory)

    def volumes(self) -> list[str]:
        """The names of the volumes that PersistentVolumes expect."""
        return volume_names(self._decoded(), self.manifest.directory)

    def volumes_on_nodes(self) -> list[str]:
        """The names of the PersistentVolumes whose paths are on the disks of nodes."""
        return volumes_on_nodes(self._decoded(), self.site)

    def volumes_on_devices(self) -> list[str]:
        return volumes_on_devices(self._decoded(), self.manifest.spec)

    def items_for(self, site: Site, revision: int) -> list[Item]:
        """The keys for a cluster at this site, sorted. Those that had to change get `revision`.

        Raises ValueError if its Services do not fit.
        """
        before = self._decoded()
        after = relocate(self._decoded(), self.site, site)
        items = {item.key: item for item in self.items}
        for key in before.keys() - after.keys():
            del items[_stored_key(key)]
        for key, obj in after.items():
            if before.get(key) != obj:
                stored = _stored_key(key)
                items[stored] = Item(stored, self._keys(stored).seal(encode(obj), stored), revision)
        return sorted(items.values())

    def _decoded(self) -> dict[Key, Obj]:
        """Decode the site-specific objects, skipping any that cannot be decrypted."""
        found = {}
        for key, value, _ in self.items:
            group, plural, path = parse_key(key)
            resource = f"{plural}.{group}" if group else plural
            if resource in RESOURCES and (obj := _decode(key, value, self.encryption)):
                found[resource, path] = obj
        return found

    def _keys(self, key: bytes) -> Chosen:
        group, plural, _ = parse_key(key)
        return self.encryption.of(group, plural)


def encryption_in(data: bytes) -> Encryption:
    """The keys of an EncryptionConfiguration, read as API servers do. Raises ValueError."""
    return read_encryption(decode_stored(data))


def unreadable(items: Iterable[Item], encryption: Encryption) -> list[str]:
    """The objects that do not decrypt or decode, by names such as `secrets/default/db`."""
    lost = (key for key, value, _ in items if not _decode(key, value, encryption))
    return [key.removeprefix(ROOT).decode() for key in lost]


def _decode(key: bytes, value: bytes, encryption: Encryption) -> Obj | None:
    group, plural, _ = parse_key(key)
    try:
        obj = orjson.loads(encryption.of(group, plural).open(value, key)[0])
    except (Undecipherable, orjson.JSONDecodeError):  # AES-CBC may not notice a wrong key
        return None
    return obj if isinstance(obj, dict) and isinstance(obj.get("metadata"), dict) else None


def _stored_key(key: Key) -> bytes:
    plural, _, group = key[0].partition(".")
    return resource_prefix(group, plural) + key[1].encode()


def _below(files: Mapping[str, bytes], directory: str) -> dict[str, bytes]:
    prefix = f"{directory}/"
    return {n.removeprefix(prefix): data for n, data in files.items() if n.startswith(prefix)}


def read_contents(file: IO[bytes], room: int) -> Contents:
    """Read and validate a backup that must fit in `room` bytes. Raises BadBackup or OSError."""
    files: dict[str, bytes] = {}
    needed = 0
    for entry, content in archive.entries(file):
        needed += entry.size + BLOCK_BYTES
        if needed > room:
            raise BadBackup(f"it needs more than the {room // 10**6} MB that are free on the disk")
        if entry.name.partition("/")[0] not in archive.TREES:
            files[entry.name] = b"".join(content.chunks())
        elif size := entry.pax_headers.get(archive.SPARSE_SIZE):
            sparse.write_extents(content, int(size))
        if entry.name == archive.MANIFEST:  # at once, as a later format may have other entries
            manifest = Manifest.from_bytes(files[entry.name])
    _check_keys(_below(files, "pki"))
    config = _below(files, "config")
    settings.install(manifest.spec, config, Path())
    if manifest.spec.upstream:
        return _with_snapshot(manifest, files)
    items = objects.decode(files.pop(archive.OBJECTS, b""), manifest.revision)
    try:
        name = manifest.spec.encryption_provider_config
        encryption = encryption_in(config[name]) if name else Encryption(())
        contents = Contents(manifest, files, items, encryption)
        contents.items_for(contents.site, manifest.revision)
        contents.volumes()
        contents.volumes_on_nodes()
    except (ValueError, LookupError, TypeError, AttributeError, AssertionError) as error:
        raise BadBackup(f"its objects cannot be read: {error!r}") from error
    return contents


def _with_snapshot(manifest: Manifest, files: dict[str, bytes]) -> Contents:
    snapshot = files.pop(archive.SNAPSHOT, b"")
    try:
        revision = summarize_etcd(snapshot).revision
    except KvError as error:
        raise BadBackup(f"its {archive.SNAPSHOT} is missing or invalid: {error}") from error
    if revision != manifest.revision:
        raise BadBackup(f"its {archive.SNAPSHOT} is not at revision {manifest.revision}")
    return Contents(manifest, files, [], Encryption(()), snapshot)


def _check_keys(pki: Mapping[str, bytes]) -> None:
    for name in NEEDED:
        try:
            if name.endswith(".crt"):
                x509.load_pem_x509_certificate(pki.get(name, b""))
            else:
                load_pem_private_key(pki.get(name, b""), None)
        except (ValueError, TypeError, UnsupportedAlgorithm) as error:
            raise BadBackup(f"its file pki/{name} is missing or invalid") from error
