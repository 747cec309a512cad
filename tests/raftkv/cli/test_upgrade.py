"""Rolling upgrades from earlier releases, whose `raftkv/` are archives of `git archive`."""

import contextlib
import itertools
import json
import re
import shutil
import signal
import tarfile
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from raftkv.base.version import VERSION
from raftkv.client import connect
from tests.raftkv.cli.stores import open_store
from tests.raftkv.cli.support import PATIENCE, ROOT
from tests.raftkv.etcd.client import EtcdClient, Refused
from tests.waiting import eventually

pytestmark = pytest.mark.long

CHANGELOG = ROOT / "CHANGELOG.md"
COMMITS = {
    "1.1": "107bb467",
    "1.2": "62dec9b9",
    "1.3": "daa44686",
    "1.4": "a6465597",
    "1.5": "db6b8a38",
    "1.7": "a9d31bca",
    "1.8": "50b9f967",
    "1.9": "07c1837e",
}


def unpacked(commit, directory):
    with tarfile.open(ROOT / f"tests/release/raftkv-of-{commit}.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(directory)
    # Unreleased code still has the previous release's number, but the tests must tell them apart.
    for file in directory.glob("raftkv/base/version.py"):
        file.write_text(file.read_text().replace(f'"{VERSION}"', f'"{VERSION}+archive"'))
    return directory


@pytest.fixture
def old(tmp_path):
    return unpacked("e677506a", tmp_path / "old")


@contextlib.contextmanager
def writing(store, **login):
    """Write during the block, and yield the acknowledged keys. No write may fail."""
    keys, ended = [], threading.Event()

    async def write():
        async with connect(store.endpoints, **login) as kv:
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


async def runs_this_release(store, name):
    login = {"user": "root", "password": "root-word"} if store.client_flags else {}
    async with connect(store.clients[name], **login) as kv:
        (status,) = await kv.ask_member(kv.endpoints[0], ("status",))
        return status.get("release") == VERSION


def replace(store, name, source, keys):
    """Restart a member with other code, let it lead, and write through every member."""
    store.stop(name, how=signal.SIGTERM)
    wanted = len(keys) + 20
    eventually(lambda: len(keys) >= wanted)
    store.start(name, source=source)
    store.wait_healthy()
    assert trio.run(runs_this_release, store, name) == (source == ROOT)
    eventually(
        lambda: (
            name not in store.followers()
            or not store.run(f"member move-leader {name}", 3).returncode
        )
    )
    for address in store.clients.values():
        with EtcdClient(address) as client:
            if not store.client_flags:
                client.call("KV/Put", key=b"forwarded")
                continue
            token = client.call("Auth/Authenticate", name="ada", password="ada-word").token
            client.call("KV/Put", [("token", token)], key=b"/app/forwarded")
            with pytest.raises(Refused, match="permission denied"):
                client.call("KV/Put", [("token", token)], key=b"forwarded")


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


def previous_release():
    """The changelog's second section. Its first is unreleased, or is the release being made."""
    _, heading, *_ = re.findall(r"^## (Unreleased|\d+\.\d+)", CHANGELOG.read_text(), re.MULTILINE)
    return heading


@pytest.mark.parametrize(
    "release",
    [
        *(pytest.param(r, marks=pytest.mark.campaign) for r in COMMITS if r != previous_release()),
        previous_release(),
    ],
)
def test_members_with_users_are_replaced_under_load_and_can_come_back(tmp_path, release):
    assert release in COMMITS, f"add the archive of {release} to tests/release"
    old = unpacked(COMMITS[release], tmp_path / "old")
    with open_store(tmp_path, 3, "--snapshot-count", "100", started=False) as store:
        store.start(source=old)
        store.wait_healthy()
        store.protect()
        order = (("m1", ROOT), ("m2", ROOT), ("m1", old), ("m3", ROOT), ("m1", ROOT))
        with writing(store, user="root", password="root-word") as keys:
            for name, source in order:
                replace(store, name, source, keys)
        assert store.must("get load/ --prefix --keys-only").split() == keys
        print(f"{len(keys)} writes, none failed or lost")
        (pair,) = json.loads(store.must("get /app/forwarded -o json"))["kvs"]
        assert pair["version"] == 3 * len(order)
        store.must("hash")


@pytest.mark.parametrize("is_stranger_old", [True, False])
def test_no_request_is_passed_to_another_store_at_an_old_leader_s_address(
    tmp_path, is_stranger_old
):
    """The leader advertises an address at which a member with its id and cluster name answers."""
    old = unpacked("107bb467", tmp_path / "old")
    with (
        open_store(tmp_path / "theirs", 1, started=False) as theirs,
        open_store(tmp_path / "ours", 2, started=False) as ours,
    ):
        theirs.start(source=old if is_stranger_old else ROOT)
        theirs.wait_healthy()
        flags = ["--advertise-client-urls", f"http://{theirs.clients['m1']}", "--campaign"]
        ours.start("m1", source=old, flags=flags)
        ours.start("m2", flags=["--election-timeout", "5000", "--log-level", "debug"])
        with EtcdClient(ours.clients["m2"]) as client:
            eventually(lambda: client.call("Maintenance/Status").leader == 1)
            # The member has now reported a revision, but still cannot ask its leader for one.
            assert client.call("Maintenance/Status").leader == 1
            with pytest.raises(Refused):
                client.call("KV/Put", key=b"order")
        assert "a member of another store answers" in ours.log("m2")
        assert theirs.must("get order --prefix --keys-only") == ""
