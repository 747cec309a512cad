"""The log that tells a chaos test who created each object, so that it deletes only its own.

Each test locks a file in one directory, and API servers append to every locked file. They write
before they store the object, so killing a server loses no record. A record of a failed request is
harmless, because no object has its UID. kube-apiserver writes an audit log instead.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import orjson

from k8slite.api.encoding import yaml_codec
from k8slite.api.meta import Obj
from k8slite.cluster.layout import Layout, write_file

if TYPE_CHECKING:
    from k8slite.apiserver.user import User

SUFFIX: Final = ".v1.jsonl"
AUDIT_POLICY: Final = Path(__file__).with_name("creation-audit-policy.yaml")
RUNS_GROUP: Final = "k8slite:runs"
METADATA_FIELDS: Final = ("name", "namespace", "uid", "ownerReferences")
SPEC_FIELDS: Final = {
    ("v1", "Pod"): "volumes",
    ("v1", "PersistentVolume"): "claimRef",
    ("apps/v1", "StatefulSet"): "volumeClaimTemplates",
    ("snapshot.storage.k8s.io/v1", "VolumeSnapshotContent"): "volumeSnapshotRef",
}
"""The fields that relate objects to each other. No other contents are logged."""


def directory_of(layout: Layout) -> Path:
    return layout.socket.with_name("creations")


@contextlib.contextmanager
def open_log(directory: Path, name: str) -> Iterator[Path]:
    """Create a file to which API servers append until the block ends. Raises OSError."""
    directory.mkdir(mode=0o700, exist_ok=True)
    draft = directory / name
    with draft.open("xb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        path = draft.rename(directory / f"{name}{SUFFIX}")
        try:
            yield path
        finally:
            path.unlink(missing_ok=True)


def recorder(layout: Layout) -> Callable[[User, Obj], None]:
    """Return the `before_create` hook for the cluster's API servers."""
    return partial(record, directory_of(layout))


def record(directory: Path, user: User, obj: Obj) -> None:
    """Append to all open logs. If that fails, the tests keep the object for lack of proof."""
    try:
        names = os.listdir(directory)
    except OSError:
        return
    for name in names:
        if name.endswith(SUFFIX) and obj["kind"] != "Event":
            with contextlib.suppress(OSError):
                _append(directory / name, _line(user, obj))


def _append(path: Path, line: bytes) -> None:
    with open(os.open(path, os.O_WRONLY | os.O_APPEND), "wb", buffering=0) as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            file.write(line)
        else:
            path.unlink()  # its test was killed


def _line(user: User, obj: Obj) -> bytes:
    field = SPEC_FIELDS.get((obj["apiVersion"], obj["kind"]))
    summary = {
        "apiVersion": obj["apiVersion"],
        "kind": obj["kind"],
        "metadata": {key: obj["metadata"][key] for key in obj["metadata"].keys() & METADATA_FIELDS},
        "spec": {field: obj.get("spec", {}).get(field)} if field else {},
    }
    who = {"username": user.name, "groups": user.groups, "extra": dict(user.extra)}
    return orjson.dumps({"user": who, "object": summary}) + b"\n"


def write_audit_policy(layout: Layout, base: Path) -> Path:
    """Write a copy of an audit policy, with which kube-apiserver logs creations too."""
    policy = yaml_codec.load(base.read_bytes())
    policy["rules"][:0] = yaml_codec.load(AUDIT_POLICY.read_bytes())["rules"]
    path = layout.socket.with_name("audit-policy.json")
    write_file(path, orjson.dumps(policy), 0o600)
    return path
