"""No fault of the tracer or of a disk harms a correct program, however that stores its data."""

import errno
import json
import os
import signal

import pytest

from k8slite.lab.injection.processes.pods.call_rules import SHORT_WRITE
from tests.k8slite.cloud import test_disks
from tests.k8slite.lab.injection import careful_program
from tests.k8slite.lab.injection.careful_program import RECORDS, WAYS, record, stored
from tests.k8slite.lab.injection.test_calls import running_tracer
from tests.k8slite.lab.injection.test_clocks import ask, running
from tests.waiting import eventually

pytestmark = [*test_disks.pytestmark, pytest.mark.slow]
disk = test_disks.disk

NAMES = ["create", "truncate", "rename", "delete"]
SHORT = {"calls": ["write"], "error": SHORT_WRITE, "times": 3}
FAULTS = {
    "crash before a write": {"calls": ["write"]},
    "crash before a sync": {"calls": ["sync"]},
    "crash after a sync": {"calls": ["sync"], "is_after": True},
    "crash after a change of names": {"calls": NAMES, "is_after": True},
    "failed write": {"calls": ["write"], "error": errno.ENOSPC},
    "failed sync": {"calls": ["sync"], "error": errno.EIO},
    "failed change of names": {"calls": NAMES, "error": errno.EIO},
    "short write": SHORT,
}
WITHOUT = {
    "write": {"mapped", "unnamed"},
    "sync": {"synchronous", "flagged"},
    "create": set(WAYS) - {"mapped", "renamed", "unnamed", "linked"},
}
"""The ways that have no point of a kind."""


def run(disk, care, ways, rule):
    """Run the program until each way has ended or is held, and kill it.

    Returns the acknowledged records, the errno at the end of each way, and the ways that were hit.
    """
    for way in ways:
        (disk.directory / way).mkdir()
        (disk.directory / way / "log").touch()
    disk.mount()
    output = disk.directory.with_name("output")
    rules = {way: {**rule, "path": f"/data/{way}*", "nth": 3} for way in WAYS}
    options = {"cwd": disk.directory, "start_new_session": True}

    def lines():
        return [line.split() for line in output.read_text().splitlines()]

    def hit():
        request = {"offsets": {}, "pids": {"c": [program.pid]}, "isolated": False, "rules": rules}
        request["volumes"] = {str(disk.directory): "/data"}
        request["disks"] = {str(disk.directory): str(disk.control_file)}
        answer = ask(tracer, json.dumps(request))
        assert (answer["refused"], answer["unread"]) == ({}, 0)
        return {way for way, watch in answer["watches"].items() if watch["hits"]}

    def errors():
        return {words[0]: int(words[2]) for words in lines() if words[1] == "ended"}

    with (
        running_tracer() as tracer,
        running(careful_program.__file__, care, *ways, **options) as program,
    ):
        try:
            hit()
            print(output, file=program.stdin, flush=True)
            eventually(lambda: {*errors(), *(() if "error" in rule else hit())} == set(ways))
            return [(each[0], int(each[1])) for each in lines() if len(each) == 2], errors(), hit()
        finally:
            os.killpg(program.pid, signal.SIGKILL)


def losers(disk, acknowledged):
    return {way for way, n in acknowledged if stored(disk.directory / way, n) != record(n)}


@pytest.mark.mostly_long(1)
@pytest.mark.sampled(2)
@pytest.mark.parametrize("keep", [0.0, pytest.param(0.9, marks=pytest.mark.long)])
@pytest.mark.parametrize("fault", FAULTS)
def test_a_careful_program_keeps_what_it_has_acknowledged(disk, fault, keep):
    rule = FAULTS[fault]
    acknowledged, errors, hit = run(disk, "careful", [*WAYS, "bystander"], rule)
    spared = WITHOUT[rule["calls"][0]] | ({"asynchronous"} if rule is SHORT else set())
    assert hit == set(WAYS) - spared
    assert errors == {way: max(0, rule["error"]) if way in hit else 0 for way in errors}
    assert ("bystander", RECORDS - 1) in acknowledged
    assert not losers(disk, acknowledged)
    disk.power_cycle(keep, "seed")
    assert not losers(disk, acknowledged)


def test_its_careless_twin_loses_data_in_each_way_at_a_power_loss(disk):
    acknowledged, _, _ = run(disk, "careless", WAYS, {})
    assert not losers(disk, acknowledged)
    disk.power_cycle()
    assert losers(disk, acknowledged) == set(WAYS)


def test_its_careless_twin_loses_data_at_each_short_write(disk):
    acknowledged, _, hit = run(disk, "careless", WAYS, SHORT)
    assert losers(disk, acknowledged) == hit == set(WAYS) - WITHOUT["write"] - {"asynchronous"}


def test_a_failed_sync_loses_the_data_of_its_file(disk):
    ways = ["plain", "mapped"]
    run(disk, "careful", ways, FAULTS["failed sync"])
    failed = [(way, 2) for way in ways]
    for way in ways:
        with open(disk.directory / way / "log") as file:
            os.fsync(file)
    assert not losers(disk, failed)
    disk.power_cycle()
    assert losers(disk, failed) == set(ways)
