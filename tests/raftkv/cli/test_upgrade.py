"""A rolling upgrade from release 1.0, whose `raftkv/` is in an archive made by `git archive`."""

import contextlib
import itertools
import shutil
import signal
import tarfile
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from raftkv.client import connect
from tests.raftkv.cli.stores import open_store
from tests.raftkv.cli.support import PATIENCE, ROOT
from tests.raftkv.etcd.client import EtcdClient
from tests.waiting import eventually

pytestmark = pytest.mark.long


@pytest.fixture
def old(tmp_path):
    with tarfile.open(ROOT / "tests/release/raftkv-of-e677506a.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(tmp_path / "old")
    return tmp_path / "old"


@contextlib.contextmanager
def writing(store):
    """Write during the block, and yield the acknowledged keys. No write may fail."""
    keys, ended = [], threading.Event()

    async def write():
        async with connect(store.endpoints) as kv:
            for key in map("load/{:06}".format, itertools.count()):
                if ended.is_set():
                    return
                with trio.fail_after(PATIENCE):
                    await kv.put(key.encode(), b"")
                keys.append(key)
                await trio.sleep(0.005)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(trio.run, write)
        try:
            yield keys
        finally:
            ended.set()
        writer.result()


def replace(store, name, source, keys):
    """Restart a member with other code, let it lead, and write through every member."""
    store.stop(name, how=signal.SIGTERM)
    wanted = len(keys) + 20
    eventually(lambda: len(keys) >= wanted)
    store.start(name, source=source)
    store.wait_healthy()
    assert ("release" in store.statuses()[name]) == (source == ROOT)
    eventually(
        lambda: (
            name not in store.followers()
            or not store.run(f"member move-leader {name}", 3).returncode
        )
    )
    for address in store.clients.values():
        with EtcdClient(address) as client:
            client.call("KV/Put", key=b"forwarded")


def test_members_are_replaced_under_load_and_an_old_one_then_stops(tmp_path, old):
    with open_store(tmp_path, 3, "--snapshot-count", "100", started=False) as store:
        store.start(source=old)
        store.wait_healthy()
        with writing(store) as keys:
            for name, source in (("m1", ROOT), ("m1", old), ("m1", ROOT), ("m2", ROOT)):
                replace(store, name, source, keys)
                for line in ("user add ada:word", "member update m3 127.0.0.1:1"):
                    ran = store.run(line)
                    assert (ran.returncode, "older version" in ran.stderr) == (1, True), ran.stderr
            store.stop("m3")
            shutil.copytree(tmp_path / "m3", tmp_path / "m3-before")
            replace(store, "m3", ROOT, keys)
        assert store.must("get load/ --prefix --keys-only").split() == keys
        print(f"{len(keys)} writes, none failed or lost")
        store.protect()
        store.must("hash")

        store.stop("m3")
        store.start("m3", source=old)
        assert store.processes["m3"].wait(PATIENCE) == 1
        assert "needs raftkv 1.1 or newer" in store.log("m3").splitlines()[-1]

        (tmp_path / "m3").rename(tmp_path / "m3-after")
        (tmp_path / "m3-before").rename(tmp_path / "m3")
        store.start("m3", source=old)
        assert store.processes["m3"].wait(PATIENCE) == 1
        assert "too old for the store" in store.log("m3")

        shutil.rmtree(tmp_path / "m3")
        (tmp_path / "m3-after").rename(tmp_path / "m3")
        store.start("m3")
        store.wait_healthy()
        store.must("hash")
