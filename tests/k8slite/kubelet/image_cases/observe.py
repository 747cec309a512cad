"""Runs cases in a runtime, and describes each container as the kernel shows it in /proc."""

from __future__ import annotations

import contextlib
import gzip
import hashlib
import json
import os
import stat
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import trio

from k8slite.kubelet.images.archive import BadArchive
from k8slite.kubelet.images.store import ImageStore
from k8slite.kubelet.runtime.interface import ContainerState, Mount, RuntimeFailure, SandboxStatus
from tests.k8slite.kubelet.archives import config_of, digest, docker_archive
from tests.k8slite.kubelet.image_cases.cases import Case
from tests.k8slite.kubelet.registry import FakeRegistry, open_registry
from tests.k8slite.kubelet.runtime_bench import Bench, open_bench

Facts = dict[str, Any]
"""Files by their paths, and properties of the process; or only `refused`, with the reason."""

STATUS = ("Umask", "Uid", "Gid", "Groups", "NoNewPrivs", "Cap")
KERNEL = ("/proc", "/sys", "/dev")
FROM_KUBELET = ("/etc/hosts", "/etc/hostname", "/etc/resolv.conf")


async def observe(kind: str, cases: Sequence[Case], root: Path) -> list[Facts]:
    """`kind`: as for `open_bench`. containerd pulls the images, so it gets the original layers."""
    (root / "volume").mkdir(parents=True)
    (root / "volume").chmod(0o777)
    (root / "file").touch()
    (root / "file").chmod(0o644)
    os.utime(root / "file", (0, 0))
    with open_registry() if kind == "cri" else contextlib.nullcontext() as registry:
        async with open_bench(kind, root) as bench:
            sandbox = await bench.sandbox()
            found = []
            for case in cases:
                try:
                    image = await _provide(bench, registry, case)
                    found.append(await _run(bench, sandbox, image, case))
                except (RuntimeFailure, BadArchive) as failure:
                    found.append({"refused": str(failure)})
            await bench.runtime.stop_pod_sandbox(sandbox.id, bench.network)
            return found


async def _provide(bench: Bench, registry: FakeRegistry | None, case: Case) -> str:
    layers, config = case.all_layers(), case.image_config()
    if registry is None:
        archive = docker_archive(bench.root / "image.tar", layers, case.name, **config)
        ImageStore(bench.root / "images").load(archive)
        return case.name
    # containerd fetches no blob of zero bytes, so such a layer is compressed, as builders do.
    document = config_of(layers, **config)
    blobs = [layer or gzip.compress(layer, mtime=0) for layer in layers]
    registry.blobs.update({digest(blob): blob for blob in (document, *blobs)})
    manifest = {
        "schemaVersion": 2,
        "config": _descriptor(document, "container.image.v1+json"),
        "layers": [_descriptor(blob, "image.rootfs.diff.tar") for blob in blobs],
    }
    registry.put(case.name, "1", json.dumps(manifest).encode())
    return (await bench.runtime.pull_image(f"{registry.domain}/{case.name}:1")).names[-1]


def _descriptor(blob: bytes, kind: str) -> dict[str, Any]:
    media_type = f"application/vnd.docker.{kind}" + (".gzip" if blob[:2] == b"\x1f\x8b" else "")
    return {"mediaType": media_type, "digest": digest(blob), "size": len(blob)}


async def _run(bench: Bench, sandbox: SandboxStatus, image: str, case: Case) -> Facts:
    mark = os.urandom(8).hex()
    volume = bench.root / "volume" / case.name
    volume.mkdir()
    volume.chmod(0o777)
    mounts = [Mount(str(bench.root / "file"), path) for path in FROM_KUBELET]
    mounts += [Mount(str(volume), path) for path in case.mounted]
    settings = {**case.settings, "env": (*case.settings.get("env", ()), ("MARK", mark))}
    container = await bench.create(
        sandbox, name=case.name, image=image, mounts=tuple(mounts), **settings
    )
    try:
        await bench.runtime.start_container(container)
        with trio.fail_after(60):
            while not (process := _sleeper(mark)):
                status = await bench.runtime.container_status(container)
                if status.state is ContainerState.EXITED:
                    return {"refused": f"exit code {status.exit_code}: {status.message}"}
                await trio.sleep(0.01)
        facts = _process(process) | _files(f"{process}/root")
        command = ("/plain/busybox", "cat", "/proc/self/status")
        ran = await bench.runtime.exec_sync(container, command)
        return facts | {f"exec {k}": v for k, v in _credentials(ran.stdout.decode()).items()}
    finally:
        await bench.runtime.remove_container(container)


def _sleeper(mark: str) -> Path | None:
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            is_ours = f"MARK={mark}".encode() in (process / "environ").read_bytes()
            if is_ours and "State:\tS" in (process / "status").read_text():
                return process
    return None


def _credentials(status: str) -> Facts:
    rows = (line.split(":", 1) for line in status.splitlines() if line.startswith(STATUS))
    return {key: sorted(set(v.split())) if key == "Groups" else v.split() for key, v in rows}


def _process(process: Path) -> Facts:
    env = (process / "environ").read_text().split("\0")
    return {
        **_credentials((process / "status").read_text()),
        "command": (process / "cmdline").read_text().split("\0"),
        "environment": sorted(each for each in env if not each.startswith("MARK=")),
        "working directory": os.readlink(process / "cwd"),
    }


def _files(root: str, path: str = "/") -> Facts:
    try:
        info = os.lstat(root + path)
    except (
        FileNotFoundError
    ):  # overlayfs lists the whiteouts of a directory that only one layer has
        return {}
    file = root + path
    names = os.listxattr(file, follow_symlinks=False)
    facts: dict[str, Any] = {
        "mode": stat.filemode(info.st_mode),
        "owner": [info.st_uid, info.st_gid],
        "attributes": {n: os.getxattr(file, n, follow_symlinks=False).hex() for n in names},
    }
    found = {path: facts}
    if stat.S_ISDIR(info.st_mode):
        facts["read-only"] = bool(os.statvfs(file).f_flag & os.ST_RDONLY)
        for name in os.listdir(file):
            if (inner := os.path.join(path, name)) not in KERNEL:
                found |= _files(root, inner)
        return found
    facts |= {"links": info.st_nlink, "modified": info.st_mtime, "device": info.st_rdev}
    if stat.S_ISLNK(info.st_mode):
        facts["target"] = os.readlink(file)
    elif stat.S_ISREG(info.st_mode):
        facts["content"] = hashlib.sha256(Path(file).read_bytes()).hexdigest()[:16]
    return found
