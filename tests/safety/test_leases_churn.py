"""The shortcuts for many leases and large leases give the results of simple models."""

import math
import random
from collections import Counter

import pytest

from raftkv.errors import PermissionDenied
from raftkv.mvcc import leases
from raftkv.mvcc.auth import Permission
from raftkv.mvcc.leases import CHECKPOINT_SECONDS as INTERVAL
from raftkv.mvcc.leases import Lease, LeaseTable, Lessor
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.permissions import KeyRanges
from raftkv.mvcc.put_runs import apply_run, find_run
from tests.raftkv.thresholds import shrink


@pytest.mark.parametrize("seed", range(10))
def test_dropping_revoked_leases_loses_no_expiry_or_checkpoint(seed, monkeypatch):
    monkeypatch.setattr(leases, "SLACK", seed % 3)
    rng, table, now, seen = random.Random(seed), LeaseTable(), 0.0, Counter()
    lessor = Lessor(table)
    lessor.promote(now)
    deadlines, checked = {}, {}

    def revoke(lease):
        size = len(lessor._expiries)
        table.remove(lease)
        lessor.applied(("lease_revoke", lease), now)
        del deadlines[lease], checked[lease]
        seen["rebuilt"] += len(lessor._expiries) < size
        longest = max(len(lessor._expiries), len(lessor._checkpoints))
        assert longest <= 2 * len(deadlines) + leases.SLACK

    for _ in range(800):
        lease = rng.randint(1, 12)  # so IDs are reused while their old entries are in the heaps
        if rng.random() < 0.2:
            now += rng.choice([1, INTERVAL / 3, INTERVAL])
            due = lessor.due(now)
            assert due == sorted(lease for lease, end in deadlines.items() if end <= now)
            for lease in due:
                revoke(lease)
            found = dict(lessor.checkpoints(now))
            assert found.keys() >= {lease for lease, t in checked.items() if t + INTERVAL <= now}
            assert found == {lease: math.ceil(deadlines[lease] - now) for lease in found}
            checked.update(dict.fromkeys(found, now))
            seen.update(expired=len(due), checkpoints=len(found))
        elif lease not in table:
            ttl = rng.choice([5, INTERVAL, 3 * INTERVAL, 30 * INTERVAL])
            table.add(Lease(lease, ttl))
            lessor.applied(("lease_grant", lease, ttl), now)
            deadlines[lease], checked[lease] = now + ttl, now
        elif rng.random() < 0.7:
            revoke(lease)
        else:
            deadlines[lease], checked[lease] = now + lessor.renew(lease, now), now
    assert min(seen["rebuilt"], seen["expired"], seen["checkpoints"]) > 0, seen


@pytest.mark.parametrize("few", [0, 2, 100])
def test_a_user_may_use_a_lease_exactly_if_all_its_keys_are_permitted(few, monkeypatch):
    shrink(monkeypatch, few_lease_keys=few)
    rng, seen = random.Random(few), Counter()
    keys = [b"%s%d" % (prefix, number) for prefix in (b"a", b"b") for number in range(4)]
    users = {
        b"a": KeyRanges([Permission(2, b"a", b"b")]),
        b"b": KeyRanges([Permission(2, b"b", b"c")]),
    }
    for _ in range(100):
        table, attached = LeaseTable(), set()  # a new lease with the same ID
        table.add(Lease(1, 60))
        usual = rng.choice(list(users))
        for _ in range(40):
            key = rng.choice(keys)
            if key in attached and (key[:1] != usual or rng.random() < 0.3):
                table.detach(key, 1)
                attached.remove(key)
            elif key not in attached and (key[:1] == usual or rng.random() < 0.3):
                table.attach(key, 1)
                attached.add(key)
            for prefix in rng.sample(list(users), rng.choice([0, 0, 1, 2])):
                is_permitted = all(key.startswith(prefix) for key in attached)
                seen[is_permitted] += len(attached) > 2
                if is_permitted:
                    users[prefix].require_lease(table.get(1))
                else:
                    with pytest.raises(PermissionDenied):
                        users[prefix].require_lease(table.get(1))
    assert min(seen.values()) > 50


def test_a_run_of_puts_attaches_and_detaches_keys_like_single_puts():
    rng, runs = random.Random(0), Counter()
    fast, plain = Machine(), Machine()
    for machine in (fast, plain):
        machine.execute(["session_open", 7])
        machine.execute(["lease_grant", 1, 60])
    owners = {}
    for first in range(1, 900, 3):
        puts = [
            ["put", rng.choice([b"a", b"b", b"c"]), b"", int(rng.random() < 0.3), False]
            for _ in range(3)
        ]
        commands = [["once", 7, first + n, first, put] for n, put in enumerate(puts)]
        run = find_run(fast, commands, 0)
        done = len(apply_run(fast, commands[0], run)) if run else 0
        runs[done] += 1
        for command in commands[done:]:
            fast.execute(command)
        for command in commands:
            plain.execute(command)
        owners.update((key, lease) for _, key, _, lease, _ in puts)
        assert set(fast.leases.get(1).keys) == {key for key, lease in owners.items() if lease}
        assert fast.hash() == plain.hash()
    assert runs.keys() == {0, 1, 2, 3}
