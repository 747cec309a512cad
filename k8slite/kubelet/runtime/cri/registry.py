"""Hands an image of our store to any CRI runtime, by serving it on loopback for one pull.

CRI has no call that imports an image. The registry listens in the runtime's network namespace, and
its repository has a random name, so that other users of the machine cannot read the image.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import secrets
import socket
import tarfile
import tempfile
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import trio

from k8slite.kubelet.images.export import write_archive
from k8slite.kubelet.images.store import StoredImage
from k8slite.kubelet.runtime.local.ports import socket_inside
from raftkv.base.http.server import Answer, Request, serve
from raftkv.base.nursery import open_background

HOST: Final = "127.0.0.1"
REPOSITORY: Final = "k8slite-image"
MANIFEST_TYPE: Final = "application/vnd.oci.image.manifest.v1+json"
CONFIG_TYPE: Final = "application/vnd.oci.image.config.v1+json"
LAYER_TYPE: Final = "application/vnd.oci.image.layer.v1.tar"
CHUNK_BYTES: Final = 1 << 20


class _Blob(NamedTuple):
    """Where a blob is in the archive."""

    offset: int
    size: int


def is_served_name(name: str, image: StoredImage) -> bool:
    """Return whether a runtime's name for an image comes from `open_registry` for this image."""
    return name.startswith(f"{HOST}:") and name.endswith(f"/{REPOSITORY}:{_tag(image)}")


def _tag(image: StoredImage) -> str:
    return image.id.removeprefix("sha256:")


@asynccontextmanager
async def open_registry(image: StoredImage, netns: str, temporary: Path) -> AsyncIterator[str]:
    """Serve an image, and yield the name by which to pull it. Raises OSError."""
    with contextlib.ExitStack() as stack:
        archive = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=temporary)), "image.tar")
        await trio.to_thread.run_sync(write_archive, image, (), archive)
        manifest, blobs = await trio.to_thread.run_sync(_index, archive)
        sock = stack.enter_context(socket_inside(netns, socket.AF_INET))
        sock.bind((HOST, 0))
        sock.listen()
        repository = f"{secrets.token_hex(8)}/{REPOSITORY}"
        answer = partial(_answer, f"/v2/{repository}/", archive, manifest, blobs)
        name = f"{HOST}:{sock.getsockname()[1]}/{repository}:{_tag(image)}"
        listener = trio.SocketListener(trio.socket.from_stdlib_socket(sock))
        async with listener, open_background() as nursery:
            nursery.start_soon(serve, listener, answer)
            yield name


def _index(archive: Path) -> tuple[bytes, dict[str, _Blob]]:
    """Return the manifest of an archive from `write_archive`, and its blobs by digest."""
    blobs = {}
    with tarfile.open(archive) as tar:

        def described(name: str, media_type: str) -> dict[str, Any]:
            member = tar.getmember(name)
            digest = f"sha256:{Path(name).stem}"
            blobs[digest] = _Blob(member.offset_data, member.size)
            return {"mediaType": media_type, "digest": digest, "size": member.size}

        listing = tar.extractfile("manifest.json")
        assert listing is not None, "write_archive has added it as a file"
        (contents,) = json.load(listing)
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": described(contents["Config"], CONFIG_TYPE),
            "layers": [described(name, LAYER_TYPE) for name in contents["Layers"]],
        }
    return json.dumps(manifest).encode(), blobs


async def _answer(
    prefix: str, archive: Path, manifest: bytes, blobs: dict[str, _Blob], request: Request
) -> Answer:
    if request.path == "/v2/":
        return Answer(200, b"{}", "application/json")
    kind, _, name = request.path.removeprefix(prefix).partition("/")
    if kind == "manifests":
        digest = f"Docker-Content-Digest: sha256:{hashlib.sha256(manifest).hexdigest()}"
        return Answer(200, manifest, MANIFEST_TYPE, (digest,))
    if kind == "blobs" and name in blobs:
        return Answer(200, _chunks(archive, blobs[name]), "application/octet-stream")
    return Answer(404)


async def _chunks(archive: Path, blob: _Blob) -> AsyncGenerator[bytes]:
    async with await trio.open_file(archive, "rb") as file:
        await file.seek(blob.offset)
        for start in range(0, blob.size, CHUNK_BYTES):
            yield await file.read(min(CHUNK_BYTES, blob.size - start))
