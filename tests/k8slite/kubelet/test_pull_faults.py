"""Pull quotas, the blob cache, retries, redirects, and the fallback to built-in images."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import time

import pytest
import trio

from k8slite.cli.main import main
from k8slite.kubelet.images import pull as pulling
from k8slite.kubelet.images.cache import BlobCache
from k8slite.kubelet.images.credentials import Credential
from k8slite.kubelet.images.mirrors import Host, ways_to
from k8slite.kubelet.images.pull import PullFailed, pull
from k8slite.kubelet.images.puller import Puller, PullError
from k8slite.kubelet.images.reference import parse_reference
from k8slite.kubelet.images.registry import retry_after_of
from k8slite.kubelet.images.store import ImageStore
from k8slite.kubelet.images.uses import Uses
from k8slite.kubelet.runtime.interface import RuntimeFailure
from k8slite.kubelet.runtime.local.images import Images
from raftkv.base.linux.host import TcpNet
from tests.k8slite.kubelet.archives import digest
from tests.k8slite.kubelet.registry import open_registry
from tests.k8slite.kubelet.test_pull import ANN, LOWER, UPPER, fetch


@pytest.fixture(autouse=True)
def _quick_and_alone(monkeypatch, tmp_path):
    monkeypatch.setattr(pulling, "RETRY_SECONDS", 0.0)
    monkeypatch.setenv("K8SLITE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("K8SLITE_REGISTRY_CONFIG", str(tmp_path / "hosts"))


@pytest.fixture
def store(tmp_path):
    return ImageStore(tmp_path / "store")


@pytest.fixture
def cache(tmp_path):
    return BlobCache(tmp_path / "cache")


@pytest.fixture
def registry():
    with open_registry() as made:
        made.push("team/app", "1", [LOWER, UPPER])
        yield made


async def test_concurrent_and_later_pulls_download_each_blob_once(registry, cache, tmp_path):
    stores = [ImageStore(tmp_path / str(number)) for number in range(4)]

    async def one(store):
        assert store.is_whole(await fetch(store, registry, cache=cache))

    async with trio.open_nursery() as nursery:
        for store in stores[:3]:
            nursery.start_soon(one, store)
    await one(stores[3])
    assert registry.count("GET") == 4, "the manifest, the configuration and two layers"
    cache.prune()
    await one(stores[0])
    assert registry.count("GET") == 4, "the store is enough"


async def test_a_damaged_cache_heals(registry, cache, store, tmp_path):
    await fetch(store, registry, cache=cache)
    (cache.layout / "blobs/sha256" / digest(LOWER)[7:]).write_bytes(b"rot")
    (cache.layout / "blobs/sha256" / digest(UPPER)[7:]).unlink()
    (cache.layout / "partial" / digest(UPPER)[7:]).write_bytes(b"wrong start")
    other = ImageStore(tmp_path / "other")
    assert other.is_whole(await fetch(other, registry, cache=cache))


async def test_a_download_resumes_while_it_makes_progress(registry, store):
    registry.bytes_per_request = 20_000
    assert store.is_whole(await fetch(store, registry))
    assert registry.count(digest(UPPER)) > 2 * pulling.ATTEMPTS


async def test_a_download_without_progress_ends(registry, store):
    registry.bytes_per_request, registry.faults = 20_000, frozenset({"ranges"})
    with pytest.raises(PullFailed, match="connection lost"):
        await fetch(store, registry)


async def test_a_killed_pull_is_continued(registry, store, cache):
    ranges, stall = [], [True]

    def script(method, path, headers):
        if digest(UPPER) in path:
            ranges.append(headers.get("Range"))
            return (503, {"Retry-After": "50"}) if ranges[-1] and stall else None
        return None

    registry.bytes_per_request, registry.script = 200_000, script
    request = f'{{"store": "{store.directory}", "image": "{registry.domain}/team/app:1", '
    command = [sys.executable, "-m", "k8slite.kubelet.images.child"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as child:  # noqa: ASYNC220
        try:
            child.stdin.write(f'{request}"credentials": []}}'.encode())
            child.stdin.close()
            with trio.fail_after(60):
                while len(ranges) < 2:
                    await trio.sleep(0.05)
            assert cache.prune().kept_bytes >= 200_000, "a running pull keeps its files"
        finally:
            child.kill()
    stall.clear()
    assert store.is_whole(await fetch(store, registry, cache=cache))
    assert ranges == [None, "bytes=200000-", "bytes=200000-"]


def test_prune_removes_the_least_recently_used(cache, capsys):
    cache.create()
    blobs = cache.layout / "blobs/sha256"
    for hours in (1, 2, 3):
        (blobs / str(hours)).write_bytes(b"x" * 1000)
        os.utime(blobs / str(hours), (0, time.time() - hours * 3600))
    for flags, left in (
        ("--dry-run", "123"),
        ("--unused-for 150m", "12"),
        ("--keep 1k", "1"),
        ("", ""),
    ):
        assert main(["image", "prune", *flags.split()]) == 0
        assert "".join(sorted(os.listdir(blobs))) == left
    assert "would remove 3 files" in capsys.readouterr().out


async def test_each_host_gets_only_its_own_credentials(store):
    seen = []
    with open_registry(auth="basic", user="bob") as target, open_registry() as front:
        target.push("team/app", "1", [LOWER])
        target.script = lambda method, path, headers: seen.append(headers.get("Authorization"))
        front.script = lambda method, path, headers: (
            (307, {"Location": f"http://{target.domain}{path}"})
            if "Authorization" in headers
            else (401, {"WWW-Authenticate": "Basic"})
        )
        with pytest.raises(PullFailed, match=f"denied.*{target.domain} answers 401"):
            await fetch(store, front, "team/app:1", ANN)
        assert set(seen) == {None}
        target.auth = "bearer"
        bob = Credential("bob", "secret", only_for=target.domain)
        assert store.is_whole(await fetch(store, front, "team/app:1", ANN, bob))


@pytest.mark.parametrize("where", ["/token", "/manifests/", "/blobs/"])
@pytest.mark.parametrize("status", [429, 503])
async def test_a_busy_server_is_retried_and_named(registry, store, where, status):
    registry.auth, pauses = "bearer", []
    registry.script = lambda method, path, headers: (
        where in path and (status, {"Retry-After": "900"})
    )
    with pytest.raises(PullFailed, match=f"answers {status} .*retry after 900 s") as failure:
        await fetch(store, registry, "team/app:1", ANN)
    assert "denied" not in str(failure.value)
    registry.script = lambda method, path, headers: (
        where in path and len(pauses) < 6 and (status, {"Retry-After": "0"})
    )
    await fetch(store, registry, "team/app:1", ANN, warn=pauses.append)
    assert len(pauses) == 6


async def test_the_kubelet_keeps_a_long_retry_after(registry, store):
    registry.script = lambda method, path, headers: (429, {"Retry-After": "900"})
    async with trio.open_nursery() as nursery:
        puller = Puller(store, nursery)
        for _ in range(2):
            with pytest.raises(PullError, match="429 Too Many Requests"):
                await puller.pull(f"{registry.domain}/team/app:1", ())
    assert len(registry.asked) == 1


def test_retry_after_as_a_date_is_relative_to_the_servers_clock():
    headers = {"retry-after": "Fri, 01 Jan 2021 00:00:30 GMT"}
    assert retry_after_of(headers | {"date": "Fri, 01 Jan 2021 00:00:00 GMT"}, 5.0) == 30
    assert retry_after_of(headers, 2e9) == 0
    assert retry_after_of({"retry-after": "soon"}, 0) is None


def test_a_directory_with_only_a_ca_is_used(tmp_path):
    (tmp_path / "hosts/a.example").mkdir(parents=True)
    (ca := tmp_path / "hosts/a.example/ca.crt").write_text("")
    assert ways_to("a.example") == [Host("", authorities=(str(ca),))]


class SilentNet:
    """Drops all packets."""

    def __init__(self):
        self.dialled = []

    async def open_stream(self, address):
        self.dialled.append(address)
        await trio.sleep_forever()


async def test_offline_nothing_is_dialled(store):
    net = SilentNet()
    with pytest.raises(PullFailed, match="K8SLITE_OFFLINE"):
        await pull(store, parse_reference("registry.invalid/app"), (), net)
    assert net.dialled == []


async def test_a_quick_pull_gives_up_on_dropped_packets(store, autojump_clock):
    reference = parse_reference("127.0.0.1:1/app")
    with trio.fail_after(5), pytest.raises(PullFailed, match="does not answer within 4 s"):
        await pull(store, reference, (), SilentNet(), patience=pulling.QUICK)


async def test_a_refused_connection_is_tried_again(store):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        reference, pauses = parse_reference(f"127.0.0.1:{closed.getsockname()[1]}/app"), []
        with pytest.raises(PullFailed, match="refused"):
            await pull(store, reference, (), TcpNet(), warn=pauses.append)
    assert len(pauses) == 1


@pytest.mark.long
@pytest.mark.tool("busybox")
async def test_busybox_is_pulled_if_possible_and_built_in_otherwise(store, tmp_path):
    async with trio.open_nursery() as nursery:
        images = Images(store, Puller(store, nursery), Uses(store.directory / "used", "n"))
        assert "K8SLITE_OFFLINE" in images.status("busybox:1").substitute
        with open_registry() as hub:
            hub.push("library/busybox", "1", [LOWER])
            (tmp_path / "hosts/docker.io").mkdir(parents=True)
            (tmp_path / "hosts/docker.io/hosts.toml").write_text(f'server = "http://{hub.domain}"')
            assert images.status("busybox:1").provisional
            real = await images.pull("busybox:1", ())
            assert (real.substitute, images.status("busybox:1")) == ("", real)
            with pytest.raises(RuntimeFailure, match="not found"):
                await images.pull("busybox:typo", ())
        kept = await images.pull("busybox:1", ())
        assert (kept.id, kept.provisional) == (real.id, True)
        assert "built-in image" in (await images.pull("busybox:2", ())).substitute


@pytest.mark.root
def test_pause_needs_no_busybox(store, monkeypatch):
    monkeypatch.setattr("k8slite.kubelet.images.builtin.find_busybox", lambda: None)
    (layer,) = store.resolve("registry.k8s.io/pause:3.10").layers
    subprocess.run(["chroot", layer, "/bin/sh", "-c", "/bin/sleep 0"], check=True)
