"""Compares raftkv with etcd while reads, compactions and a lease expiry overlap bulk writes.

raftkv runs first, with tiny thresholds. etcd then repeats the writes in the same order without
compacting, so it can answer each read at the revision that raftkv reported.
"""

import contextlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from raftkv.base.grpc.etcd_messages import MESSAGES
from tests.raftkv.etcd.client import EtcdClient, Refused
from tests.raftkv.etcd.processes import TINY_RAFTKV, etcd, raftkv
from tests.raftkv.etcd.programs import Request, WatchLog, answer_of
from tests.raftkv.etcd.test_differential import follower
from tests.seeds import seeds_of

pytestmark = [pytest.mark.long, pytest.mark.tool("etcd"), pytest.mark.slow]

KEYS = [b"k/%02d" % number for number in range(60)]
LEASED = [b"leased/%02d" % number for number in range(30)]
EVERYTHING = {"key": b"\0", "range_end": b"\0"}
WATCHES = 40
LEASE = 7
SEEDS = [
    pytest.param(seed, marks=pytest.mark.campaign if seed else ())
    for seed in seeds_of("ETCD_SEEDS", "0:10")
]


def request(name, **fields):
    return Request("KV", name, MESSAGES[f"{name}Request"](**fields))


def draw_range(rng):
    return dict(zip(("key", "range_end"), sorted(rng.sample(KEYS, 2)), strict=True))


def draw_read(rng):
    # Only keys and values are unique, and etcd's sort is not stable.
    order, target = rng.choice(((0, 0), (0, 0), (1, 0), (2, 0), (1, 4), (2, 4)))
    keys, limit = rng.choice((EVERYTHING, draw_range(rng))), rng.choice((0, 1, 7))
    return {**keys, "limit": limit, "sort_order": order, "sort_target": target}


def fill(rng, keys, lease=0):
    puts = [{"key": key, "value": rng.randbytes(8), "lease": lease} for key in keys]
    return request("Txn", success=[{"request_put": put} for put in puts])


def draw_deletion(rng):
    deletion = {**draw_range(rng), "prev_kv": rng.random() < 0.5}
    if rng.random() < 0.5:
        return request("DeleteRange", **deletion)
    rarely_written = {**draw_range(rng), "result": 2, "target": 0, "version": 9}
    operations = [{"request_delete_range": deletion}, {"request_range": draw_read(rng)}]
    return request("Txn", compare=[rarely_written], success=operations, failure=operations[::-1])


def open_watches(client, seed):
    rng, log = random.Random(seed), WatchLog(client)
    for number in range(WATCHES):
        keys = draw_range(rng) if number % 10 == 9 else {"key": b"unrelated/%d" % number}
        options = {"prev_kv": rng.random() < 0.5, "fragment": rng.random() < 0.5}
        log.create(MESSAGES["WatchCreateRequest"](**(keys if number else EVERYTHING), **options))
    assert log.read_until(lambda: len(log.told) == WATCHES)
    return contextlib.closing(log)


def keep_reading(client, rng, is_over):
    reads = []
    while not is_over.is_set():
        read = request("Range", **draw_read(rng), serializable=rng.random() < 0.7)
        reads.append((read, answer_of(client, read)))
    return reads


def write_until_expiry(client, rng):
    """Return the writes with their answers."""
    leased, answer = fill(rng, LEASED, LEASE), ("NOT_FOUND", "")
    while answer[0] == "NOT_FOUND":  # On a busy machine, the lease may expire first.
        client.call("Lease/LeaseGrant", ID=LEASE, TTL=2)
        answer = answer_of(client, leased)
    writes, is_leased = [(leased, answer)], True
    while is_leased or len(writes) < 30:
        is_leased = client.call("KV/Range", key=LEASED[0]).count
        for write in (fill(rng, rng.sample(KEYS, 30)), draw_deletion(rng), fill(rng, [b"other"])):
            writes.append((write, answer := answer_of(client, write)))
            assert answer[0] == "ok", answer
        with contextlib.suppress(Refused):
            client.call("KV/Compact", revision=answer[1].header.revision - rng.choice((0, 0, 1, 5)))
    return writes


def repeat_writes(reference, writes):
    """Revoke the lease where raftkv's revisions show that it expired."""
    revision = reference.call("Lease/LeaseGrant", ID=LEASE, TTL=5000).header.revision
    for write, answer in writes:
        _, response = answer
        if response.header.revision > revision + has_written(write, response):
            reference.call("Lease/LeaseRevoke", ID=LEASE)
        assert answer == answer_of(reference, write), write
        revision = response.header.revision


def has_written(write, response):
    if write.name == "DeleteRange":
        return response.deleted > 0
    parts = response.responses
    return any(
        each.HasField("response_put") or each.response_delete_range.deleted for each in parts
    )


@pytest.mark.parametrize("seed", SEEDS)
def test_overlapping_bulk_operations_give_the_results_of_etcd(tmp_path, seed):
    with (
        etcd(tmp_path) as address,
        raftkv(tmp_path, members=1 if seed % 2 else 3, program=TINY_RAFTKV) as members,
        EtcdClient(address) as reference,
        EtcdClient(follower(members)) as ours,
        open_watches(reference, seed) as expected,
        open_watches(ours, seed) as found,
        ThreadPoolExecutor() as threads,
    ):
        is_over = threading.Event()
        reader = threads.submit(keep_reading, ours, random.Random(f"reads {seed}"), is_over)
        try:
            writes = write_until_expiry(ours, random.Random(seed))
        finally:
            is_over.set()
        repeat_writes(reference, writes)
        found.read(0)
        ended = [line for lines in found.told.values() for line in lines if "canceled=True" in line]
        assert not ended
        assert found.read_until(lambda: expected.read(0) or found.told == expected.told)
        for read, (status, response) in reader.result():
            assert status == "ok", (read, response)
            read.message.revision = response.header.revision
            _, wanted = answer_of(reference, read)
            wanted.header.revision = response.header.revision
            assert response == wanted, read
