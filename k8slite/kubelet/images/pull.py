"""Pulls an image from its registry into the store, and downloads only what is missing.

A HEAD request finds the image's digest. If the store has that image, the pull is done. Otherwise
manifests, configuration and missing layers go through the blob cache, which verifies their digests.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import math
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, Final, NamedTuple, TypeVar

import attrs
import orjson
import trio

from k8slite.kubelet.images.archive import (
    BadArchive,
    architecture,
    blob_path,
    is_for_us,
    platform_rank,
)
from k8slite.kubelet.images.cache import BYTES_MAX, BlobCache, Download, lock_file
from k8slite.kubelet.images.credentials import Credential, keyring_of_others
from k8slite.kubelet.images.mirrors import FILE, BadHosts, Host, is_mirror, ways_to
from k8slite.kubelet.images.offline import is_offline
from k8slite.kubelet.images.reference import Reference
from k8slite.kubelet.images.registry import MANIFEST_BYTES_MAX, Registry, repository_at
from k8slite.kubelet.images.store import ImageStore, StoredImage
from k8slite.kubelet.images.transport import RegistryError
from raftkv.base.host import Net
from raftkv.base.nursery import first_leaf

T = TypeVar("T")
LAYERS_AT_ONCE: Final = 3
ATTEMPTS: Final = 5
"""Of a request that makes no progress. Twice as many if the server sends Retry-After."""
RETRY_SECONDS: Final = 1.0
"""The first pause between attempts; each further one is twice as long."""
INDEXES_MAX: Final = 4
"""The maximum depth of nested image indexes."""
PLATFORM_PARTS: Final = ("os", "architecture", "variant")
DEPENDS_ON_USER: Final = (401, 403, 404, 429)
"""The statuses after which another credential is worth trying."""
REFUSALS: Final = (400, 401, 403)
"""The statuses for a wrong login. OAuth 2 answers an expired refresh token with 400."""


class Patience(NamedTuple):
    """The timeouts of an image pull.

    `contact_seconds` and `contact_attempts` limit the wait for each host's first response.
    `wait_seconds` limits the total backoff of a request that makes no progress.
    """

    contact_seconds: float
    contact_attempts: int
    wait_seconds: float


PATIENT: Final = Patience(contact_seconds=math.inf, contact_attempts=2, wait_seconds=60.0)
QUICK: Final = Patience(contact_seconds=4.0, contact_attempts=1, wait_seconds=10.0)
"""For images that have a built-in substitute."""


class PullFailed(Exception):
    """Raised when the image could not be pulled. The message is shown to users.

    `not_found` means that its registry has no such image. `retry_after` gives the seconds that it
    asks us to wait.
    """

    def __init__(self, text: str, *, not_found: bool = False, retry_after: float = 0.0) -> None:
        super().__init__(text)
        self.not_found = not_found
        self.retry_after = retry_after


class Progress(NamedTuple):
    """The download progress of one layer in bytes. `total` is 0 if it is unknown."""

    digest: str
    done: int
    total: int


Report = Callable[[Progress], Any]


async def pull(
    store: ImageStore,
    reference: Reference,
    credentials: Sequence[Credential],
    net: Net,
    report: Report = lambda progress: None,
    *,
    cache: BlobCache | None = None,
    patience: Patience = PATIENT,
    warn: Callable[[str], Any] = lambda text: None,
) -> StoredImage:
    """Return the image; download it if the registry has another version than the store.

    `credentials` are tried in order; if there are none, the request is anonymous. Without a
    `cache`, one in the store is used. `warn` is called before each pause, and if the image was
    pulled in spite of a stale login. Raises PullFailed.
    """
    cache = cache or BlobCache(store.directory / "cache")
    failed = f'failed to pull and unpack image "{reference}"'
    failures = _Failures()
    try:
        hosts = _hosts(reference, credentials, net, patience)
        for host in hosts:
            is_trusted = reference.digest or host.clients[0].resolves
            top = "" if is_trusted else await _ask_trusted(hosts, reference.tag)
            if not (is_trusted or top):
                continue
            for registry in host.to_try():
                try:
                    attempt = _Pull(store, cache, registry, patience, report, warn)
                    image = await attempt.run(reference, top)
                except RegistryError as error:
                    failures.add(error, registry, is_fallback=registry in host.without_saved)
                    # Token servers refuse an expired login in many ways, also with 400 or 500.
                    if error.status not in DEPENDS_ON_USER and not _saved_in(registry):
                        break
                    continue
                if failures.refused:
                    warn(f"warning: the login in {failures.logins} was refused, and is not needed")
                return image
    except (BadArchive, BadHosts, OSError) as error:
        raise PullFailed(f"{failed}: {error}") from error
    raise failures.summary(failed)


@attrs.define
class _Failures:
    """The errors of a pull's attempts, and the files and helpers whose logins were refused."""

    errors: list[RegistryError] = attrs.field(factory=list)
    refused: set[str] = attrs.field(factory=set)

    @property
    def logins(self) -> str:
        return " and ".join(sorted(self.refused))

    def add(self, error: RegistryError, registry: Registry, *, is_fallback: bool) -> None:
        if error.status in REFUSALS:
            if is_fallback:  # This says only that the image is private, and would hide a 404.
                return
            self.refused |= _saved_in(registry)
        self.errors.append(error)

    def summary(self, failed: str) -> PullFailed:
        errors = self.errors
        if not errors:
            return PullFailed(
                f"{failed}: {FILE} has no host with the capabilities pull and resolve"
            )
        note = f"; the login in {self.logins} was refused" if self.refused else ""
        return PullFailed(
            f"{failed}: {'; '.join(dict.fromkeys(map(str, errors)))}{note}",
            not_found=errors[-1].status == 404,
            retry_after=min((each.retry_after for each in errors if each.retry_after), default=0.0),
        )


class _Candidates(NamedTuple):
    """The clients for one host, with one credential each.

    `without_saved` are those that a real node would use, which lacks the logins saved on the user's
    machine. So a stale login does not block a public image, but a wrong pull secret does.
    """

    clients: list[Registry]
    without_saved: list[Registry]

    def to_try(self) -> Iterator[Registry]:
        yield from self.clients
        if any(map(_saved_in, self.clients)):
            yield from self.without_saved


def _saved_in(registry: Registry) -> set[str]:
    """Return the files and helpers whose logins a client has sent."""
    return {each.saved_in for each in registry.sent if each.saved_in}


async def _ask_trusted(hosts: Sequence[_Candidates], tag: str) -> str:
    """Return the digest of a tag, from the first host that may resolve tags, or "" if none tells
    it.
    """
    for registry in (each for host in hosts for each in host.to_try() if each.resolves):
        with contextlib.suppress(RegistryError):  # The pull from that host will report it.
            if digest := await registry.resolve(tag):
                return digest
    return ""


def _hosts(
    reference: Reference, credentials: Sequence[Credential], net: Net, patience: Patience
) -> list[_Candidates]:
    """Create the registry clients for each host to try. Raises BadHosts."""
    repository = reference.repository
    domain = reference.repository.partition("/")[0]
    client = partial(Registry, offline=is_offline(), contact_seconds=patience.contact_seconds)

    def clients(host: Host, known: Sequence[Credential]) -> list[Registry]:
        keyring = keyring_of_others(known)
        own = [] if is_mirror(host, domain) else [each for each in known if not each.only_for]
        of_host = keyring.lookup(repository_at(host, repository)) if host.root else []
        tried: Sequence[Credential | None] = [*own, *of_host] or [None]
        return [client(net, repository, each, host, keyring=keyring) for each in tried]

    supplied = [each for each in credentials if not each.saved_in]
    return [
        _Candidates(clients(host, credentials), clients(host, supplied))
        for host in (each or Host("") for each in ways_to(domain))
        if host.pulls
    ]


@attrs.define
class _Pull:
    """One attempt to pull an image from one host. It holds its blobs in the cache until it ends."""

    store: ImageStore
    cache: BlobCache
    registry: Registry
    patience: Patience
    report: Report
    warn: Callable[[str], Any]
    _held: contextlib.AsyncExitStack = attrs.field(factory=contextlib.AsyncExitStack)
    _manifests: dict[str, bytes] = attrs.field(factory=dict)

    async def run(self, reference: Reference, top: str = "") -> StoredImage:
        """Pull the image. `top` is the reference's digest, if another host has resolved it."""
        wanted = reference.digest or reference.tag
        if not (top or wanted.startswith("sha512:")):  # That needs the manifest, to be verified.
            top = await self._retry(partial(self.registry.resolve, wanted))
        top = top or await self._get_manifest(wanted)
        async with self._held:
            # Nodes share the store: one of them unpacks the image, and the others find it there.
            lock = self._held.enter_context((self.store.locks / top[-32:]).open("ab"))
            await lock_file(lock, fcntl.LOCK_EX)
            known = self.store.by_digest(top)
            if known is not None and self.store.is_whole(known):
                return self.store.add_name(known, reference, top)
            digest, manifest = await self._platform_manifest(reference, top)
            await self._fetch_content(manifest)
            load = partial(self.store.load_manifest, name=str(reference), pulled=top)
            image = await trio.to_thread.run_sync(load, self.cache.layout, digest)
            self.cache.prune(keep_bytes=BYTES_MAX)
            return image

    async def _hold(self, digest: str, download: Download) -> Path:
        return await self._held.enter_async_context(self.cache.hold(digest, download))

    async def _get_manifest(self, wanted: str) -> str:
        """Download a manifest by tag or digest into `_manifests`, and return its digest."""
        found = await self._retry(partial(self.registry.manifest, wanted))
        digest = f"sha256:{hashlib.sha256(found.body).hexdigest()}"
        expected = wanted if ":" in wanted else found.digest
        if (algorithm := expected.partition(":")[0]) in ("sha256", "sha512"):
            actual = f"{algorithm}:{hashlib.new(algorithm, found.body).hexdigest()}"
            if actual != expected:
                raise BadArchive(f"the manifest {wanted} has digest {actual}, not {expected}")
        self._manifests[digest] = found.body
        return digest

    async def _download_manifest(self, digest: str, tag: str, file: BinaryIO) -> None:
        """Download a manifest into `file`.

        Falls back to `tag`, if there is one, because static file servers know only that name.
        """
        if digest not in self._manifests:
            try:
                await self._get_manifest(digest)
            except RegistryError as error:
                if error.status != 404 or not tag or await self._get_manifest(tag) != digest:
                    raise
        file.truncate(0)
        file.write(self._manifests[digest])

    async def _platform_manifest(
        self, reference: Reference, top: str
    ) -> tuple[str, dict[str, Any]]:
        """Return the digest and content of the manifest for this machine, below any
        image indexes.
        """
        digest = top
        for _ in range(INDEXES_MAX):
            tag = reference.tag if digest == top and not reference.digest else ""
            path = await self._hold(digest, partial(self._download_manifest, digest, tag))
            document = _parse(digest, _read_small(path))
            if "manifests" not in document:
                return digest, document
            digest = _choose(reference, document)
        raise BadArchive(f"{reference}: image indexes are nested more than {INDEXES_MAX} deep")

    async def _fetch_content(self, manifest: dict[str, Any]) -> None:
        """Hold the configuration, and the layers that the store lacks."""
        try:
            config, *layers = (
                (str(each["digest"]), int(each.get("size") or 0))
                for each in (manifest["config"], *manifest["layers"])
            )
        except (KeyError, TypeError, ValueError) as error:
            raise BadArchive(f"malformed manifest: {error!r}") from None
        path = await self._hold(config[0], partial(self._download, *config, lambda progress: None))
        diff_ids = _diff_ids(_read_small(path), len(layers))
        missing = dict(layers[position] for position in self.store.missing_layers(diff_ids))
        slots = trio.CapacityLimiter(LAYERS_AT_ONCE)

        async def fetch(digest: str, size: int) -> None:
            async with slots:
                await self._hold(digest, partial(self._download, digest, size, self.report))

        try:
            async with trio.open_nursery() as nursery:
                for digest, size in missing.items():
                    nursery.start_soon(fetch, digest, size)
        except BaseExceptionGroup as group:
            raise first_leaf(group) from None

    async def _download(self, digest: str, size: int, report: Report, file: BinaryIO) -> None:
        """Append the rest of a blob to the file, resuming after each interruption."""

        def write(data: bytes) -> None:
            file.write(data)
            file.flush()  # what has arrived must survive a kill
            if size and file.tell() > size:
                raise BadArchive(f"the blob {digest} is larger than its {size} bytes")
            report(Progress(digest, file.tell(), size))

        async def attempt() -> None:
            if not size or file.tell() < size:
                await self.registry.blob(digest, file.tell(), write)
            if file.tell() < size:
                text = f"the blob {digest} ends after {file.tell()} of {size} bytes"
                raise RegistryError(text, transient=True)

        await self._retry(attempt, file.tell)

    async def _retry(
        self, call: Callable[[], Awaitable[T]], progress: Callable[[], int] = lambda: 0
    ) -> T:
        """Repeat a request after transient errors, for as long as `progress` grows."""
        failures, waited = 0, 0.0
        while True:
            before = progress()
            try:
                return await call()
            except RegistryError as error:
                if error.transient and progress() > before:
                    failures, waited = 0, 0.0
                    continue
                failures += 1
                pause = _pause(error, failures, self.patience)
                if pause is None or (waited := waited + pause) > self.patience.wait_seconds:
                    raise
                self.warn(f"{error}; trying again in {pause:.0f} s")
            await trio.sleep(pause)


def _pause(error: RegistryError, failures: int, patience: Patience) -> float | None:
    """Return the seconds until the next attempt, after so many failures in a row, or None to give
    up.
    """
    if not error.transient:
        return None
    if error.retry_after is not None:
        return max(error.retry_after, RETRY_SECONDS) if failures < 2 * ATTEMPTS else None
    attempts = patience.contact_attempts if error.unreachable else ATTEMPTS
    return RETRY_SECONDS * 2.0 ** (failures - 1) if failures < attempts else None


def _read_small(path: Path) -> bytes:
    if path.stat().st_size > 4 * MANIFEST_BYTES_MAX:
        raise BadArchive(f"sha256:{path.name} is too large for a manifest or configuration")
    return path.read_bytes()


def _parse(digest: str, body: bytes) -> dict[str, Any]:
    try:
        document = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise BadArchive(f"the manifest {digest} is not JSON: {error}") from None
    if not isinstance(document, dict) or document.get("schemaVersion") != 2:
        raise BadArchive(f"the manifest {digest} is not of schema version 2")
    return document


def _choose(reference: Reference, index: dict[str, Any]) -> str:
    """Return the digest of the manifest for this host's platform."""
    try:
        if fitting := [entry for entry in index["manifests"] if is_for_us(entry)]:
            return str(min(fitting, key=platform_rank)["digest"])
        platforms = (entry["platform"] for entry in index["manifests"])
        names = ("/".join(filter(None, map(each.get, PLATFORM_PARTS))) for each in platforms)
        offered = ", ".join(name for name in names if not name.startswith("unknown"))[:300]
    except (KeyError, TypeError, AttributeError) as error:
        raise BadArchive(f"malformed image index: {error!r}") from None
    raise BadArchive(
        f"{reference}: no match for platform linux/{architecture()} in the manifest, "
        f"which has {offered or 'none'}"
    )


def _diff_ids(config: bytes, layers: int) -> list[str]:
    try:
        diff_ids = [str(each) for each in orjson.loads(config)["rootfs"]["diff_ids"]]
    except (orjson.JSONDecodeError, KeyError, TypeError) as error:
        raise BadArchive(f"malformed configuration of the image: {error!r}") from None
    if len(diff_ids) != layers:
        raise BadArchive(f"{layers} layers, but the configuration lists {len(diff_ids)}")
    for diff_id in diff_ids:
        blob_path(diff_id)
    return diff_ids
