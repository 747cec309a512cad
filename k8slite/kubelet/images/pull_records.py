"""Remembers which pull secrets an image was pulled with, so that other pods need them too.

Each image has a directory with one file per distinct pull. An image without a record of a secret
is free for all pods, like one that the user or an earlier version has pulled. The store has an
image before its record exists, so a pull with secrets first leaves a mark, which survives a crash.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import attrs
import orjson

from k8slite.kubelet.images.credentials import Credential
from k8slite.kubelet.images.reference import Reference


class PullSecret(NamedTuple):
    """One login from a pod's pull secret. Only `name` is known while the API does not answer."""

    name: str
    """NAMESPACE/NAME."""
    uid: str = ""
    digest: str = ""

    def stands_for(self, recorded: PullSecret) -> bool:
        """Whether this is the same login in any Secret, or the same Secret with any login."""
        if not self.uid:
            return self.name == recorded.name
        return self.uid == recorded.uid or self.digest == recorded.digest


def digest_of(credential: Credential) -> str:
    return _hash(orjson.dumps(attrs.astuple(credential)))


def _hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


@attrs.frozen
class PullRecords:
    """The records of a cluster. Methods read and write a few small files, and raise OSError."""

    directory: Path

    def allows(self, image_id: str, reference: Reference, secrets: Sequence[PullSecret]) -> bool:
        """Whether a pod with these secrets may use a stored image without asking the registry."""
        # In this order, because a pull writes its record before it removes its mark.
        is_marked = any(self.directory.glob(f"{self._mark_prefix(reference)}*"))
        pulls = list(self._read(image_id))
        if not any(used for _, used in pulls):
            return bool(pulls) or not is_marked
        # The registry has accepted one of a pull's logins, and we do not know which.
        return any(
            all(any(own.stands_for(each) for own in secrets) for each in used)
            for repository, used in pulls
            if repository == reference.repository
        )

    def add(self, image_id: str, reference: Reference, secrets: Iterable[PullSecret]) -> None:
        """Record a successful pull. Without secrets, it frees the image for all pods."""
        record = {"repository": reference.repository, "secrets": sorted(map(list, secrets))}
        data = orjson.dumps(record)
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._of(image_id).mkdir(exist_ok=True)
        draft = self._of(image_id) / f"{os.getpid()}.draft"  # other nodes write here too
        draft.write_bytes(data)
        draft.replace(draft.with_name(f"{_hash(data)}.json"))

    def mark(self, reference: Reference, pod_uid: str) -> None:
        """Keep other pods from an unrecorded image of this name, while this pod pulls it."""
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        (self.directory / f"{self._mark_prefix(reference)}{pod_uid}").touch()

    def unmark(self, reference: Reference, pod_uid: str) -> None:
        (self.directory / f"{self._mark_prefix(reference)}{pod_uid}").unlink(missing_ok=True)

    def _mark_prefix(self, reference: Reference) -> str:
        return f"pulling-{_hash(str(reference).encode())}-"

    def _of(self, image_id: str) -> Path:
        return self.directory / _hash(image_id.encode())

    def _read(self, image_id: str) -> Iterator[tuple[str, list[PullSecret]]]:
        for path in self._of(image_id).glob("*.json"):
            try:
                record = orjson.loads(path.read_bytes())
            except orjson.JSONDecodeError:  # after a power loss; pods then ask the registry
                yield "", [PullSecret("")]
                continue
            yield record["repository"], [PullSecret(*each) for each in record["secrets"]]
