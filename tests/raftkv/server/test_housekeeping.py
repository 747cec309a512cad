"""Housekeeping does little work in each turn of a member's event loop, and never waits in it."""

from __future__ import annotations

import contextlib
import math
import os
import queue
import threading

import pytest

from raftkv.base.kv import thresholds
from raftkv.base.linux import fsync, host
from raftkv.base.linux.file import OsFile
from raftkv.mvcc.keyindex import KeyIndex
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.put_runs import apply_run

HISTORY = 20_000
BATCH = 200


def put(number):
    return ["put", b"%d" % (number % 100), b"v", 0, False]


def run_of_puts(machine):
    machine.execute(["session_open", 7])
    pairs = [(b"%d" % number, b"v") for number in range(BATCH)]
    assert apply_run(machine, ["once", 7, 1, 0, put(0)], pairs)


def batch_of(command):
    return lambda machine: [machine.execute(command) for _ in range(BATCH)]


@pytest.mark.parametrize(
    "apply",
    [
        batch_of(put(0)),
        batch_of(["txn", [], [put(0)], []]),
        batch_of(["delete", b"missing", None, False]),
        run_of_puts,
    ],
    ids=["puts", "transactions", "commands that change nothing", "a run of puts"],
)
def test_a_batch_frees_compacted_history_in_proportion_to_its_size(monkeypatch, apply):
    machine = Machine()
    for number in range(HISTORY):
        machine.execute(put(number))
    machine.execute(["compact", machine.revision])
    freed = []
    prune = KeyIndex.prune
    monkeypatch.setattr(KeyIndex, "prune", lambda *arguments: freed.append(prune(*arguments)))
    apply(machine)
    assert BATCH < len(freed) <= 4 * BATCH


@pytest.mark.parametrize(("size", "blocking"), [(300, 2), (20_000, 0)])
async def test_only_a_lone_write_is_synced_in_the_event_loop(size, blocking, tmp_path, monkeypatch):
    threads = []
    monkeypatch.setattr("raftkv.base.linux.file.QUICK_SECONDS", math.inf)
    monkeypatch.setattr(os, "fdatasync", lambda fd: threads.append(threading.current_thread()))
    with contextlib.closing(OsFile(tmp_path / "log")) as file:
        for _ in range(3):
            file.append(bytes(size))
            await file.sync()
    assert threads.count(threading.current_thread()) == blocking


async def test_rotating_the_log_does_not_wait_for_the_kernel_to_destroy_a_context(
    tmp_path, monkeypatch
):
    calls = []
    call = fsync._call
    monkeypatch.setattr(fsync, "_idle_contexts", [])
    monkeypatch.setattr(fsync, "_call", lambda *words: (calls.append(words[0]), call(*words))[1])
    for number in range(6):
        file = OsFile(tmp_path / f"{number}.wal")
        file.append(b"record")
        await file.sync()
        syncer = file._syncer
        file.close()
        if not isinstance(syncer, fsync.KernelSync):
            pytest.skip("this machine's kernel or file system has no asynchronous fdatasync")
    assert calls.count(syncer._submit) == 6
    assert syncer._destroy not in calls


def test_a_large_file_loses_its_name_at_once_and_its_blocks_in_a_thread(tmp_path, monkeypatch):
    closed = queue.Queue()
    close = os.close

    def record(fd):
        status = os.fstat(fd)
        close(fd)
        closed.put((status.st_size, status.st_nlink, threading.current_thread()))

    size = thresholds.current.slow_delete_bytes
    (tmp_path / "old.wal").write_bytes(bytes(size))
    disk = host.OsDisk(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(os, "close", record)
        disk.delete("old.wal")
        disk.delete("missing.wal")
        *file, thread = closed.get(timeout=60)
    assert disk.names() == []
    assert file == [size, 0]
    assert thread is not threading.current_thread()
