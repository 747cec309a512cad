"""`raftkv recover`, with members as processes."""

from __future__ import annotations

import json

from tests.raftkv.cli.support import Member, raftkv, running
from tests.raftkv.server.support import free_addresses


def test_recover(tmp_path):
    peers = ",".join(f"m{n}={address}" for n, address in enumerate(free_addresses(2), 1))
    one, two = (str(tmp_path / name) for name in ("m1", "m2"))
    options = ("--peers", peers, "--tick", "0.05")
    members = [Member(tmp_path / name, "--name", name, *options) for name in ("m1", "m2")]
    at = members[0].client
    with running(*members):
        assert raftkv("put", "a", "1", "--timeout", "20", endpoints=at).returncode == 0
        refused = raftkv("recover", one, "--force-new-quorum")
        assert (refused.returncode, "a running member uses it" in refused.stderr) == (1, True)
    next((tmp_path / "m2").glob("*.wal")).write_bytes(b"rubbish" * 100)
    assert raftkv("recover", two, "--force-new-quorum").returncode == 1
    assert raftkv("recover", str(tmp_path / "m3")).returncode == 2
    looked = raftkv("recover", two, one)
    assert f"The most advanced is {one}" in looked.stdout
    assert "Nothing was changed" in looked.stdout
    done = json.loads(raftkv("recover", two, one, "--force-new-quorum", "-o", "json").stdout)
    assert [each["state"] for each in done["members"]] == ["damaged", "ok"]
    assert done["forced"]["removed"] == [2]
    with running(members[0]):
        assert raftkv("get", "a", endpoints=at).stdout == "1\n"
        old = raftkv("watch", "a", "--revision", "3", endpoints=at)
        assert (old.returncode, "compacted" in old.stderr) == (1, True)
