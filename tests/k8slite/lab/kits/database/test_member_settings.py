"""What is recorded about a database member before the first fault: its settings and volumes."""

from types import SimpleNamespace

import pytest
import trio

from k8slite.lab.engines import ENGINES
from k8slite.lab.kits.database import load as database_load
from k8slite.lab.kits.database.members import Members
from k8slite.lab.kits.database.suite import survey
from k8slite.lab.kits.database.suite.discovery import Server
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.application.protocol import Answer, Operation
from k8slite.lab.workloads.application.status import STATUS, Status

MOUNTS = [{"name": "data", "mountPath": "/data"}, {"name": "scratch", "mountPath": "/scratch"}]
SPEC = {
    "containers": [{"name": "db", "volumeMounts": MOUNTS}],
    "volumes": [{"name": "data", "persistentVolumeClaim": {}}, {"name": "scratch", "emptyDir": {}}],
}
POD = PodInfo("default", "db-0", obj={"spec": SPEC})
GALERA = Answer("ok", value=Status("primary", settings={"wsrep_on": "ON"}))
TIMEOUT = Answer("fail", error="timed out")
DENIED = Answer("ok", value=Status("denied"))


async def recorded(answers, directories=()):
    """The record of a member that gives these answers to `status`, and then repeats the last."""
    records = []

    async def peek(client, operation, timeout=0.0):
        if operation is not STATUS:
            return SimpleNamespace(answer=Answer("ok", value=[]))
        return SimpleNamespace(answer=answers.pop(0) if len(answers) > 1 else answers[0])

    async def locate(pod):
        return directories

    pool = SimpleNamespace(
        load="data",
        pods=[POD.key],
        listed=[POD],
        peek=peek,
        direct=lambda key: SimpleNamespace(pod=key),
        journal=SimpleNamespace(now=trio.current_time, write=records.append),
    )
    with trio.fail_after(3600):
        await Members(pool, Operation("read-member")).prepare("mysql", set(), locate)
    (record,) = records
    return record


@pytest.mark.parametrize("failure", [TIMEOUT, DENIED])
async def test_a_failed_status_is_retried_for_a_limited_time(failure, autojump_clock):
    assert (await recorded([failure, failure, GALERA])).settings == {"wsrep_on": "ON"}
    assert (await recorded([failure])).settings == {}


async def test_a_member_that_has_no_settings_is_not_asked_again():
    assert (await recorded([Answer("ok", value=Status("witness")), GALERA])).settings == {}


@pytest.mark.parametrize(
    ("directories", "persistent", "unmounted"),
    [
        (["/data/db"], True, ""),
        (["/data/db", "/wal"], False, "/wal"),
        (["/db/member/snap", "/db/member/wal"], False, "/db/member"),
        (["/db", "/wal"], False, "/db"),
        (["/data/db", "/scratch/wal"], False, ""),
        ([], True, ""),
    ],
)
async def test_the_least_safe_directory_decides_whether_the_data_persists(
    directories, persistent, unmounted
):
    record = await recorded([GALERA], directories)
    assert (record.persistent, record.unmounted) == (persistent, unmounted)


async def directory_named_after_port(world, pod, port):
    return [f"/data/{port}"]


@pytest.mark.parametrize(
    ("env", "port"),
    [
        ({}, 3306),
        ({"CLIENT_PORT": "3307"}, 3307),
        ({"CLIENT_PORT": "6033", "CLIENT_MEMBER_PORT": "3308"}, 3308),
    ],
)
async def test_a_load_locates_the_data_of_the_process_on_the_members_port(env, port, monkeypatch):
    monkeypatch.setattr(database_load, "data_directories", directory_named_after_port)
    load = SimpleNamespace(client=SimpleNamespace(engine=ENGINES["mysql"]))
    running = SimpleNamespace(_routes=[env], _world=None, load=load)
    assert await database_load._DatabaseDriver._locate(running, POD) == [f"/data/{port}"]


async def test_the_survey_finds_the_volume_of_a_server_that_names_no_directory(monkeypatch):
    monkeypatch.setattr(survey, "data_directories", directory_named_after_port)
    server = Server(POD, "default/db", "mysql", 3307, None, Status("primary"))
    located = await survey._locate(None, server)
    assert (located.directories, located.data_volumes("db")) == (["/data/3307"], {"data"})
