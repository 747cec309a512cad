"""The log that tells a chaos test who created and changed each object, for a safe cleanup.

Each test locks a file in one directory, and API servers append to every locked file. They write
before they store the object, so killing a server loses no record. A record of a failed request
never causes a deletion. kube-apiserver writes an audit log instead.

A line has a `user`, and either the `object` that it created, or a `verb` and its `target`. Lines
of version 1 have no `version`, and record only creations.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import orjson

from k8slite.api.encoding import yaml_codec
from k8slite.api.meta import Obj
from k8slite.cluster.state.layout import Layout
from raftkv.base.atomic_files import write_file

if TYPE_CHECKING:
    from k8slite.apiserver.request.call import Context
    from k8slite.apiserver.user import User

VERSION: Final = 2
SUFFIX: Final = ".v1.jsonl"
"""Names the oldest version that can use the file. Its readers skip the new kind of line."""
AUDIT_POLICY: Final = Path(__file__).with_name("creation-audit-policy.yaml")
RUNS_GROUP: Final = "k8slite:runs"
POD_UID: Final = "authentication.kubernetes.io/pod-uid"
LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
BOOKKEEPING: Final = dict.fromkeys(("generation", "managedFields", "resourceVersion"))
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


def attach(server: Context, layout: Layout) -> None:
    """Make an API server write to the cluster's logs."""
    server.before_create = partial(record, directory_of(layout))
    server.before_change = partial(record_change, directory_of(layout))


def record(directory: Path, user: User, obj: Obj) -> None:
    """Log a creation."""
    if paths := _open_logs(directory, obj):
        _append(paths, user, {"object": _summary(obj)})


def record_change(directory: Path, user: User, verb: str, old: Obj, new: Obj | None) -> None:
    """Log an update or a deletion, if it may be a run's."""
    if RUNS_GROUP not in user.groups and POD_UID not in user.extra:
        return
    paths = _open_logs(directory, old)
    if paths and (new is None or contents_of(old) != contents_of(new)):
        _append(paths, user, {"verb": verb, "target": _summary(old)})


def contents_of(obj: Obj) -> Obj:
    """Blank the fields that change when another tool applies an identical manifest."""
    annotations = {**(obj["metadata"].get("annotations") or {}), LAST_APPLIED: None}
    return {**obj, "metadata": {**obj["metadata"], **BOOKKEEPING, "annotations": annotations}}


def _open_logs(directory: Path, obj: Obj) -> list[Path]:
    try:
        names = os.listdir(directory) if obj["kind"] != "Event" else []
    except OSError:
        return []
    return [directory / name for name in names if name.endswith(SUFFIX)]


def _append(paths: list[Path], user: User, fields: Obj) -> None:
    """Append a line to each log. A log that would have a gap is deleted, which its test notices."""
    who = {"username": user.name, "groups": user.groups, "extra": dict(user.extra)}
    line = orjson.dumps({"version": VERSION, "user": who, **fields}) + b"\n"
    for path in paths:
        if not _try_append(path, line):
            with contextlib.suppress(OSError):
                path.unlink()


def _try_append(path: Path, line: bytes) -> bool:
    with (
        contextlib.suppress(OSError),
        open(os.open(path, os.O_WRONLY | os.O_APPEND), "wb", buffering=0) as file,
    ):
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)  # succeeds if its test was killed
        except BlockingIOError:
            return file.write(line) == len(line)
    return False


def _summary(obj: Obj) -> Obj:
    field = SPEC_FIELDS.get((obj["apiVersion"], obj["kind"]))
    return {
        "apiVersion": obj["apiVersion"],
        "kind": obj["kind"],
        "metadata": {key: obj["metadata"][key] for key in obj["metadata"].keys() & METADATA_FIELDS},
        "spec": {field: obj.get("spec", {}).get(field)} if field else {},
    }


def write_audit_policy(layout: Layout, base: Path) -> Path:
    """Write a copy of an audit policy, with which kube-apiserver logs creations and changes too."""
    policy = yaml_codec.load(base.read_bytes())
    policy["rules"][:0] = _audit_rules()
    write_file(_policy_file(layout), orjson.dumps(policy), 0o600)
    return _policy_file(layout)


def audits_changes(layout: Layout) -> bool:
    """Whether kube-apiserver has this release's audit rules, and not older ones or the user's."""
    rules = _audit_rules()
    try:
        return bool(orjson.loads(_policy_file(layout).read_bytes())["rules"][: len(rules)] == rules)
    except (OSError, ValueError):
        return False


def _policy_file(layout: Layout) -> Path:
    return layout.socket.with_name("audit-policy.json")


def _audit_rules() -> list[Obj]:
    return list(yaml_codec.load(AUDIT_POLICY.read_bytes())["rules"])
