"""Implements `k8slite logs --export`, which collects diagnostics for a bug report.

Each part is optional, since the cluster may be stopped, unavailable or damaged. Only listed files
and kinds are read, and all of it passes `redaction.py`. Audit logs and the logs of pods are left
out, as they may contain anything.
"""

from __future__ import annotations

import contextlib
import json
import os
import platform
import re
import shutil
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import orjson

from k8slite.api.meta import Obj
from k8slite.apiserver.auth.token_file import tokens_in
from k8slite.apiserver.objects import parse_key
from k8slite.apiserver.store.encryption import Encryption, Undecipherable, read_encryption
from k8slite.cluster.backup.reading import CannotRead, read_objects
from k8slite.cluster.health.redaction import Redactor, secret_values, without_user_text
from k8slite.cluster.settings.spec import ROLES
from k8slite.cluster.state.config_files import in_use, read_option
from k8slite.cluster.state.layout import Layout, NoSuchCluster
from k8slite.cluster.state.stored_text import decode_stored
from raftkv.base.own_files import ForeignFile, OwnFiles, head_of

FORMAT: Final = 1
SUMMARY: Final = "k8slite.json"
LISTING: Final = "files.txt"
KINDS: Final = {
    "": (
        "nodes", "namespaces", "pods", "events", "services", "persistentvolumes",
        "persistentvolumeclaims", "resourcequotas",
    ),
    "apps": ("deployments", "replicasets", "statefulsets", "daemonsets"),
    "batch": ("jobs", "cronjobs"),
    "coordination.k8s.io": ("leases",),
    "discovery.k8s.io": ("endpointslices",),
    "networking.k8s.io": ("networkpolicies",),
    "policy": ("poddisruptionbudgets",),
}  # fmt: skip
PROGRAMS: Final = (
    "runc", "crun", "containerd", "iptables-restore", "slirp4netns", "newuidmap", "kubectl",
)  # fmt: skip
BEGINNINGS: Final = {
    r"(k8slite|status|cluster|members|cloud)\.json": rb"\{",
    r"files\.txt": rb"[ \d]{12} data/|$",
    rf"objects/({'|'.join(k for kinds in KINDS.values() for k in kinds)})\.json": rb"\[\n \{\n",
    r"logs/(supervisor|zygote|cluster)\.log(\.1)?": rb"",
    rf"logs/({'|'.join(ROLES)})-\d+\.log(\.1)?": rb'(?s).*(\{"time": ?"|Traceback )|$',
}
"""How the files of an export begin, by their names."""
COPY_SECONDS: Final = 2.0
"""The tolerance for the times of an export's files, which a copy renews in any order."""


class CannotExport(Exception):
    """The export cannot be written; the message is for the user."""


def export(
    layout: Layout, status: Mapping[str, Any], version: str, directory: Path
) -> tuple[list[str], list[str]]:
    """Write the export, and return its file names and notes on anything not collected.

    `status`: as `k8slite status -o json` prints it. Raises CannotExport, OSError.
    """
    missing: list[str] = []
    objects: dict[str, list[Obj]] = {}
    try:
        if status.get("health") not in ("healthy", "degraded"):
            raise CannotRead("the cluster is not available")
        objects = _objects(layout)
    except (CannotRead, NoSuchCluster, OSError, ValueError) as error:
        missing.append(f"its objects are not included: {error}")
    secrets = [value for secret in objects.pop("secrets", ()) for value in secret_values(secret)]
    redactor = Redactor([*secrets, *_configured_secrets(layout)])

    documents: dict[str, Any] = {SUMMARY: _summary(layout, version, missing), "status.json": status}
    documents |= {f"objects/{kind}.json": without_user_text(each) for kind, each in objects.items()}
    copies = {p.name: p for p in (layout.config, layout.members, layout.machines) if p.is_file()}
    logs = (path for path in sorted(layout.logs.glob("*.log*")) if "-audit" not in path.name)
    copies |= {f"logs/{path.name}": path for path in logs}
    names = [*documents, *copies, LISTING]
    files = _prepare(directory, names)
    for name, document in documents.items():
        files.write(name, json.dumps(redactor.clean_json(document), indent=1) + "\n")
    for name, path in copies.items():
        with contextlib.suppress(FileNotFoundError):  # it was rotated just now
            files.write(name, redactor.clean(path.read_bytes()))
    files.write(LISTING, "".join(_listing(layout)).encode(errors="replace"))
    return names, missing


def _prepare(directory: Path, names: list[str]) -> OwnFiles:
    """Make the directory, and delete what an earlier export wrote there. Raises CannotExport."""
    if directory.exists() and not directory.is_dir():
        raise CannotExport(f"{directory} is not a directory")
    try:
        files = OwnFiles(directory, _of_unlisted_export)
        files.check(*names)
    except ForeignFile as error:
        raise CannotExport(str(error)) from error
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    files.remove("objects/*.json", "logs/*.log*")
    return files


def _of_unlisted_export(directory: Path) -> Iterator[str]:
    """The files of an export that kept no list: they have our names, our content, and its time."""
    is_export = re.match(rb'\{\n "format": 1,\n "exported": ', head_of(directory / SUMMARY))
    if OwnFiles.has_list(directory) or not is_export:
        return
    first_and_last = (directory / SUMMARY, directory / LISTING)
    times = [path.stat().st_mtime for path in first_and_last if path.is_file()]
    earliest = min(times) - COPY_SECONDS
    latest = max(times) + COPY_SECONDS
    for path in (*directory.glob("*"), *directory.glob("objects/*"), *directory.glob("logs/*")):
        name = path.relative_to(directory).as_posix()
        beginning = next((b for n, b in BEGINNINGS.items() if re.fullmatch(n, name)), None)
        is_alike = beginning is not None and path.is_file() and re.match(beginning, head_of(path))
        if is_alike and earliest <= path.stat().st_mtime <= latest:
            yield name


def _objects(layout: Layout) -> dict[str, list[Obj]]:
    """The objects of KINDS and the Secrets, by their plural."""
    spec, place = layout.read()
    texts = _versions(layout, "encryption_provider_config")
    encryption = read_encryption(texts[0]) if texts else Encryption(())
    found: dict[str, list[Obj]] = {}
    for key, value, revision in read_objects(layout, spec, place)[1]:
        group, plural, _ = parse_key(key)
        if plural in KINDS.get(group, ()) or (group, plural) == ("", "secrets"):
            with contextlib.suppress(Undecipherable):
                obj = orjson.loads(encryption.of(group, plural).open(value, key)[0])
                obj["metadata"]["resourceVersion"] = str(revision)
                found.setdefault(plural, []).append(obj)
    return found


def _configured_secrets(layout: Layout) -> list[bytes]:
    """Return the store plugin's argument, and the static tokens."""
    tokens = []
    with contextlib.suppress(NoSuchCluster, OSError, ValueError):
        tokens.append(os.fsencode(layout.read()[0].store_argument))
        for text in _versions(layout, "token_auth_file"):
            tokens += [each.token.encode() for each in tokens_in(text, "the token file")]
    return tokens


def _versions(layout: Layout, option: str) -> list[str]:
    """The texts of a configuration file: as components use it, and then as it is on the disk."""
    spec = layout.read()[0]
    files = list(in_use(layout, spec).get(option, {}).values())
    if getattr(spec, option):
        with contextlib.suppress(OSError):
            files.append(read_option(spec, option))
    return [decode_stored(file.data) for file in files]


def _summary(layout: Layout, version: str, missing: list[str]) -> dict[str, Any]:
    """Summarize the versions and the host properties that most often explain a failure."""
    system = ""
    with contextlib.suppress(OSError):
        system = platform.freedesktop_os_release().get("PRETTY_NAME", "")
    return {
        "format": FORMAT,
        "exported": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        "k8slite": version,
        "python": platform.python_version(),
        "system": system,
        "kernel": f"{platform.release()} {platform.machine()}",
        "is_root": os.geteuid() == 0,
        "processors": len(os.sched_getaffinity(0)),
        "load": list(os.getloadavg()),
        "memory_bytes": os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"),
        "disk_free_bytes": shutil.disk_usage(layout.root).free,
        "cgroup_v2": Path("/sys/fs/cgroup/cgroup.controllers").exists(),
        "programs": {name: shutil.which(name) for name in PROGRAMS},
        "missing": missing,
    }


def _listing(layout: Layout) -> Iterator[str]:
    """List the store's files with their sizes, to reveal lost or truncated data."""
    for path in sorted(layout.data("").glob("raftkv*/*")):
        with contextlib.suppress(FileNotFoundError):
            yield f"{path.stat().st_size:12} {path.relative_to(layout.root)}\n"
