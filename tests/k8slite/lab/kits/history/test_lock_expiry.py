"""A process that acquires a lock again, without having released it."""

import pytest

from k8slite.lab.journal import Call
from k8slite.lab.kits.history.checks.locks import LockHistory


@pytest.mark.parametrize(
    ("again", "rival", "result"), [(50, 52, "fail"), (50, 61, "pass"), (9, 12, "pass")]
)
def test_only_an_acquire_after_the_lease_certainly_begins_a_new_hold(again, rival, result):
    acquires = [(1, "a"), (again, "a"), (rival, "b")]
    calls = [Call(t, t + 1, "lock", process, "acquire", "ok", t, t + 1) for t, process in acquires]
    assert LockHistory(lease=10).check_calls(calls).result == result
