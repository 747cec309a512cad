"""The image methods of `Runtime`, for runtimes with CRI.

The runtime itself pulls and removes images. Our own store has those that were loaded from a file,
and `busybox` and `pause`, which fall back to built-in images. They are imported into the runtime
when a container first needs them.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.kubelet.images import advice
from k8slite.kubelet.images.config import ImageConfig
from k8slite.kubelet.images.containerd_hosts import write_hosts
from k8slite.kubelet.images.credentials import Credential, keyring_of_others
from k8slite.kubelet.images.garbage import Candidate, Plan, Policy, make_plan
from k8slite.kubelet.images.mirrors import BadHosts, Host, is_mirror, ways_to
from k8slite.kubelet.images.offline import VARIABLE, is_loopback, may_contact
from k8slite.kubelet.images.reference import parse_reference
from k8slite.kubelet.images.registry import base_url, repository_at
from k8slite.kubelet.images.store import ImageStore, StoredImage
from k8slite.kubelet.images.transport import HINT
from k8slite.kubelet.runtime.cri.client import CriClient
from k8slite.kubelet.runtime.cri.config import image_of
from k8slite.kubelet.runtime.cri.containerd import PAUSE
from k8slite.kubelet.runtime.cri.messages import MESSAGES
from k8slite.kubelet.runtime.cri.registry import is_served_name, open_registry
from k8slite.kubelet.runtime.interface import Image, ImageMissing, RuntimeFailure
from k8slite.kubelet.runtime.local.images import Images, has_builtin

PAUSE_COMMAND: Final = ("/bin/sh", "-c", "while :; do sleep 86400 & wait $!; done")
"""Waits forever, and reaps orphaned processes of pods whose containers share a PID namespace.
"""
CONFIRM_SECONDS: Final = 10.0
POLL_SECONDS: Final = 0.02
MARK: Final = "k8slite.local/image"
"""The name of images from our store in the runtime, besides their own names. The tag is the ID in
our store.
"""
ALLOW_HTTP: Final = (
    "allow plain HTTP for 127.0.0.1: write the lines `[[registry]]`, "
    '`location = "127.0.0.1"` and `insecure = true` to '
    "/etc/containers/registries.conf.d/k8slite.conf, and reload CRI-O"
)

Importer = Callable[[StoredImage, Sequence[str]], None]
Exporter = Callable[[str, Path], None]


@attrs.define
class CriImages:
    """Manages the images of a CRI runtime.

    `give` and `take` copy images to and from the runtime, in a thread. They raise RuntimeFailure
    if the runtime does not support that.
    """

    client: CriClient
    own: Images
    give: Importer
    take: Exporter
    _has_pause: bool = False
    _giving: trio.Lock = attrs.field(factory=trio.Lock)
    _seen: dict[str, float] = attrs.field(factory=dict)
    _used: dict[str, float] = attrs.field(factory=dict)
    registries: Path | None = attrs.field(default=None, kw_only=True)
    """Where the node's own containerd reads hosts.toml files; None for an external runtime."""
    is_containerd: bool = attrs.field(default=True, kw_only=True)
    """Whether `give` and `take` work. Other runtimes pull our images from a loopback registry."""

    @property
    def store(self) -> ImageStore:
        return self.own.store

    def _local(self, image: str) -> StoredImage | None:
        """Return an image that exists only in our store."""
        found = self.store.resolve(image)
        return None if found is None or (found.pulled and not has_builtin(image)) else found

    async def _find(self, image: str) -> Any | None:
        answer = await self.client.call("ImageStatus", image=MESSAGES["ImageSpec"](image=image))
        return answer.image if answer.HasField("image") else None

    async def status(self, image: str) -> Image | None:
        if self._local(image) is not None:
            return self.own.status(image)
        found = await self._find(image)
        return None if found is None else image_of(found)

    async def use(self, image: str) -> Any:
        """Return the CRI Image for a new container. Raises ImageMissing or RuntimeFailure."""
        local = self._local(image)
        found = await (self._find(image) if local is None else self.given(local))
        if found is None:
            raise ImageMissing(f"image {image} is not on this node")
        return found

    async def given(self, image: StoredImage, name: str = "") -> Any:
        """Return the CRI Image for an image of our store, which is imported if necessary.

        Its name there is `name`, or else contains its ID. Raises RuntimeFailure.
        """
        if not image.layers:
            raise RuntimeFailure(
                f"image {', '.join(image.names)} has no root file system for a container"
                + (" (busybox is not installed)" if image.programs else "")
            )
        if not self.is_containerd:
            async with self._giving:
                return await self._served(image)
        mark = name or f"{MARK}:{image.id.removeprefix('sha256:')}"
        async with self._giving:
            found = await self._find(mark)
            if found is None:
                await trio.to_thread.run_sync(self.give, image, [mark, *image.names])
                with trio.move_on_after(CONFIRM_SECONDS):  # it registers images asynchronously
                    while (found := await self._find(mark)) is None:
                        await trio.sleep(POLL_SECONDS)
        if found is None:
            raise RuntimeFailure(f"the runtime does not see image {mark}, which it took")
        return found

    async def _served(self, image: StoredImage) -> Any:
        """Have the runtime pull an image from us, unless it has done so. Raises RuntimeFailure."""
        for known in (await self.client.call("ListImages")).images:
            if any(is_served_name(name, image) for name in known.repo_tags):
                return known
        netns = f"/proc/{await self.client.peer()}/ns/net"
        try:
            async with open_registry(image, netns, self.store.temporary) as name:
                await self.client.call("PullImage", image=MESSAGES["ImageSpec"](image=name))
        except (RuntimeFailure, OSError) as error:
            remedy = f"; {ALLOW_HTTP}" if "HTTP response to HTTPS" in str(error) else ""
            words = f"the runtime cannot pull {', '.join(image.names)} from k8slite: {error}"
            raise RuntimeFailure(words + remedy) from None
        found = await self._find(name)
        if found is None:
            raise RuntimeFailure(f"the runtime does not see image {name}, which it pulled")
        return found

    async def have_pause(self) -> None:
        """Import the pause image for sandboxes. Raises RuntimeFailure."""
        if self._has_pause:
            return
        builtin = self.store.builtin(parse_reference(PAUSE))
        assert builtin is not None, "it is made of this machine's own busybox"
        config = ImageConfig(entrypoint=PAUSE_COMMAND)
        await self.given(attrs.evolve(builtin, config=config, names=()), PAUSE)
        self._has_pause = True

    async def pull(self, image: str, credentials: Sequence[Credential]) -> Image:
        """Pull an image with the given credentials. Raises RuntimeFailure."""
        if self._local(image) is not None:
            return await self.own.pull(image, credentials)
        name = str(parse_reference(image))
        domain = name.partition("/")[0]
        if not may_contact(domain, uses_dial_addr=False):  # Older containerd ignores that field.
            raise RuntimeFailure(f"{domain} is not contacted, because {VARIABLE} is set ({HINT})")
        failure: RuntimeFailure | None = None
        try:
            if self.registries is not None:
                write_hosts(self.registries, domain)
            auths = _auth_configs(parse_reference(image).repository, credentials)
        except (BadHosts, OSError) as error:
            raise RuntimeFailure(str(error)) from error
        for auth in auths:
            try:
                answer = await self.client.call(
                    "PullImage", image=MESSAGES["ImageSpec"](image=name), auth=auth
                )
            except RuntimeFailure as error:
                failure = failure or error
                continue
            found = await self._find(answer.image_ref)
            if found is not None:
                return image_of(found)
            failure = RuntimeFailure(f"image {image} was removed while it was pulled")
        host, _, port = domain.rpartition(":")
        hint = f"{advice.for_unpublished(port)}; {HINT}" if is_loopback(host) else HINT
        saved = sorted({each.saved_in for each in credentials if not each.only_for} - {""})
        note = f"; the login in {' and '.join(saved)} was tried" if saved else ""
        raise RuntimeFailure(f"{failure}{note} ({hint})") from None

    async def list(self) -> list[Image]:
        """Return the images of the runtime, and of our store."""
        answer = await self.client.call("ListImages")
        there = [image_of(each) for each in answer.images if not _is_pause(each)]
        known = {name for image in there for name in image.names}
        ours = [i for i in self.store.images() if not i.pulled and not known & {*i.names}]
        return [*there, *(Image(i.id, i.names, i.size_bytes) for i in ours)]

    async def unpack(self, image: str, unpack: Callable[[], None]) -> None:
        """Copy the image to our store and call `unpack` to extract it from there.

        Raises ImageMissing, RuntimeFailure or OSError.
        """
        if self._local(image) is None:
            found = await self._find(image)
            if found is None:
                raise ImageMissing(f"image {image} is not on this node")
            name = str(parse_reference(image))
            digest = next((d.rpartition("@")[2] for d in found.repo_digests), found.id)
            if self.store.by_digest(digest) is None:
                if not self.is_containerd:
                    raise RuntimeFailure(f"only containerd exports {image} for an image volume")
                await trio.to_thread.run_sync(self._fetch, name, digest)
        await trio.to_thread.run_sync(unpack)

    def _fetch(self, name: str, digest: str) -> None:
        archive = self.store.temporary / f"export-{os.urandom(6).hex()}.tar"
        try:
            self.take(name, archive)
            self.store.load(archive, name=name, pulled=digest)
        finally:
            archive.unlink(missing_ok=True)

    async def collect(self, policy: Policy, in_use: Iterable[str], now: float) -> Plan:
        """Garbage-collect unused images. See `Runtime.collect_images`.

        Imported images may be removed too, because they can be imported again.
        """
        images = (await self.client.call("ListImages")).images
        used = frozenset(in_use)
        self._seen = {each.id: self._seen.get(each.id, now) for each in images}
        self._used.update(dict.fromkeys(used, now))
        places = (await self.client.call("ImageFsInfo")).image_filesystems
        stat = os.statvfs(places[0].fs_id.mountpoint if places else "/")
        plan = make_plan(
            policy,
            capacity_bytes=stat.f_blocks * stat.f_frsize,
            available_bytes=stat.f_bavail * stat.f_frsize,
            candidates=[
                Candidate(each.id, each.size, self._seen[each.id], each.pinned or _is_pause(each))
                for each in images
                if each.id not in used
            ],
            last_used=self._used,
            now=now,
        )
        for image in plan.remove:
            await self.client.call("RemoveImage", image=MESSAGES["ImageSpec"](image=image))
        return plan


def _auth_configs(repository: str, credentials: Sequence[Credential]) -> list[Any]:
    """Return the AuthConfig of each attempt, since CRI takes only one. Raises BadHosts.

    Each names its server, or containerd would offer it to every mirror. The last attempt is
    anonymous, unless the pod has a pull secret for the registry.
    """
    domain = repository.partition("/")[0]
    keyring = keyring_of_others(credentials)
    own = [each for each in credentials if not each.only_for]
    hosts = [each or Host("") for each in ways_to(domain)]
    auths = []
    for host in hosts:
        server = host.root or base_url(domain)[0]
        of_host = keyring.lookup(repository_at(host, repository)) if host.root else []
        for credential in (*(() if is_mirror(host, domain) else own), *of_host):
            auth = _auth_config(credential, server)
            auths += [] if auth in auths else [auth]
    has_secret = any(not each.saved_in for each in own)
    uses_registry = not all(is_mirror(host, domain) for host in hosts)
    return auths if has_secret and uses_registry else [*auths, None]


def _auth_config(credential: Credential, server: str) -> Any:
    if credential.identity_token:  # containerd would prefer the user name that is saved with it.
        credential = Credential(identity_token=credential.identity_token)
    fields = attrs.asdict(credential, filter=attrs.filters.exclude("only_for", "saved_in"))
    return MESSAGES["AuthConfig"](**fields, server_address=server)


def _is_pause(image: Any) -> bool:
    return any("/pause:" in name for name in image.repo_tags)
