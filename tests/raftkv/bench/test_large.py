"""The benchmark of a large store runs on a small one, with etcd beside it, and cleans up."""

import json

import pytest

from tests.raftkv.cli.support import raftkv

pytestmark = [
    pytest.mark.long,
    pytest.mark.campaign,
    pytest.mark.tool("etcd"),
    pytest.mark.tool("etcdctl"),
]


def test_each_operation_is_measured_on_both_stores(tmp_path):
    ran = raftkv("bench", "large", "--keys", "3000", "--dir", str(tmp_path), "-o", "json")
    rows = json.loads(ran.stdout)["results"]
    assert [row["store"] for row in rows] == 6 * ["etcd", "raftkv"]
    assert all(row["worst_put_ms"] and row["peak_factor"] for row in rows)
    assert ran.returncode == (0 if all(row["met"] for row in rows[1::2]) else 1)
    assert list(tmp_path.iterdir()) == []
