"""In a user's cluster, the suite asks before it can destroy the database's data."""

from types import SimpleNamespace

import pytest

from k8slite.cli import chaos_suites
from k8slite.cli.command import main
from k8slite.grammar.fields import Invalid
from k8slite.lab.kits.database.suite import suite as module
from k8slite.lab.kits.database.suite.discovery import Endpoint
from k8slite.lab.kits.database.suite.operators import Operator
from k8slite.lab.kits.database.suite.suite import DatabaseSuite
from k8slite.lab.objects.older_volumes import VolumeUsers
from k8slite.lab.suites.shared.clusters import SuiteClusters
from k8slite.lab.targets.pods import PodInfo
from tests.k8slite.lab.kits.database.suite.test_discovery import CLAIM, database_of, server
from tests.k8slite.lab.scenario.test_hazards import EMPTY_DIR, pod

LAYOUT = SimpleNamespace(read=lambda: [SimpleNamespace(runtime="oci", nodes=3)])


def discover(monkeypatch, database, *flags, pods=()):
    """Return the suite of a command and its tests, as if the survey had found this database."""
    suites = []
    monkeypatch.setattr(chaos_suites, "run_suite", lambda suite: suites.append(suite) or 0)
    monkeypatch.setattr(SuiteClusters, "in_world", lambda *_: database)
    monkeypatch.setattr(module, "read_volume_users", lambda _: VolumeUsers([], pods))
    assert main(["chaos", "database", "--name", "mine", "--only", "crash", *flags]) == 0
    return suites[0], suites[0].discover(LAYOUT).tests


@pytest.mark.parametrize("volumes", [[], [{"name": "data", "emptyDir": {}}], [CLAIM]])
def test_a_database_needs_allow_data_loss_with_or_without_claims(monkeypatch, volumes):
    database = database_of([server("db-0", "primary", volumes=volumes)])
    with pytest.raises(Invalid, match=r"all data of default/db.*--allow-data-loss"):
        discover(monkeypatch, database)
    _, tests = discover(monkeypatch, database, "--allow-data-loss")
    assert [test.name for test in tests] == ["crash"]


@pytest.mark.parametrize(("test", "named"), [("crash", []), ("node", ["manager", "impatient"])])
def test_the_refusal_names_the_other_pods_that_would_lose_data(monkeypatch, test, named):
    pods = [
        pod(name, name, "node-1", name, toleration, cache=EMPTY_DIR)
        for name, toleration in (("manager", 300), ("impatient", 5), ("bystander", 300))
    ]
    operator = Operator(
        workload="default/manager", selection="default/app=manager", pods=PodInfo.of(pods[:1])
    )
    database = database_of([server("db-0", "primary"), server("db-1")], operator=operator)
    with pytest.raises(Invalid) as refusal:
        discover(monkeypatch, database, "--only", test, pods=pods)
    names = [obj["metadata"]["name"] for obj in pods]
    assert [name for name in names if f"cache of pod default/{name}" in str(refusal.value)] == named


def test_the_reports_say_what_was_tested(monkeypatch):
    database = database_of([server("db-0", "primary"), server("db-1")])
    suite, _ = discover(monkeypatch, database, "--allow-data-loss", "--failover", "required")
    facts = suite.clusters.facts
    assert facts["Engine"].startswith("Redis")
    assert facts["Members"] == "db-0, db-1 (app=db)"
    assert facts["Failover"] == "required of its failover manager, within 3m"


def test_the_write_service_is_shown_although_a_secret_repeats_its_name(monkeypatch):
    secret = {"apiVersion": "v1", "kind": "Secret", "stringData": {"host": "pg-rw"}}
    monkeypatch.setattr(DatabaseSuite, "sensitive", [secret])
    endpoints = [Endpoint(host="pg-rw.default", port=5432)]
    database = database_of([server("db-0", "primary")], endpoints=endpoints)
    suite, _ = discover(monkeypatch, database, "--allow-data-loss")
    assert suite.clusters.facts["Writes to"] == "pg-rw.default:5432"
