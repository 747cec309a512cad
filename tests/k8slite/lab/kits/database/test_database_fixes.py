"""A database's fix changes only what the run saw, and never asks for a value in force."""

import itertools

import pytest

from k8slite.lab.checkers.checker import conclude
from k8slite.lab.engines.operators import OPERATORS
from k8slite.lab.journal import AppState, LeaseHeld, LoadStarted
from k8slite.lab.journal.application_records import DatabaseObject, WriteEndpoint
from k8slite.lab.journal.fixes import AddFlag, AddItems, AddObject
from k8slite.lab.journal.service_records import ObjectSettings, PodSettings
from k8slite.lab.journal.verdict import Violation
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.diagnoses import stale_service
from k8slite.lab.kits.database.fixes import fix_of, in_operators_terms
from k8slite.lab.kits.database.objects import fields_of
from k8slite.lab.kits.database.runs import DatabaseRun
from k8slite.lab.suites.shared.components import Component
from k8slite.lab.suites.shared.definitions import Definition
from k8slite.lab.suites.shared.patches import extended, files_of
from tests.accuracy.patching import patched
from tests.k8slite.lab.kits.database.failover_model import (
    END,
    FAULT,
    HEALING,
    OLD,
    Story,
    Stretch,
    failover,
)

ZALANDO = "acid.zalan.do"
FRESHWORKS = "databases.spotahome.com"
OPSTREE = "redis.redis.opstreelabs.in"
UNFENCED = {"min-replicas-to-write": "0", "min-replicas-max-lag": "10"}
FENCING = ["min-replicas-to-write 1", "min-replicas-max-lag 5"]


def unfenced(engine="redis", settings=UNFENCED, group="", spec=None, records=()):
    """The check of a partition in which the primary never stops."""
    story = failover("partition", goes_on=HEALING - FAULT, engine=engine, settings=settings)
    if group:
        fields = fields_of({"spec": spec or {}}, group)
        story.options["operator"] = group
        story.records += records
        story.records.append(
            DatabaseObject(0.0, "data", f"{group}/v1", "Store", "default", "db", fields, True)
        )
    return story.tell().checks()["data"]


def fix_in(check):
    (diagnosis,) = check.violation.diagnoses
    return diagnosis.remedy


@pytest.mark.parametrize(("replicas", "lag"), [*itertools.product("012", ["0", "2", "5", "10"])])
def test_a_setting_that_is_in_force_or_stricter_is_not_advised(replicas, lag):
    settings = {"min-replicas-to-write": replicas, "min-replicas-max-lag": lag}
    wanted = [("min-replicas-to-write", "0", "1")] * (replicas == "0")
    wanted += [("min-replicas-max-lag", lag, "5")] * (lag in ("0", "10"))
    fix = fix_in(unfenced(settings=settings))
    assert [(change.name, change.present, change.new) for change in fix.changes] == wanted
    assert bool(fix) == bool(wanted)
    assert bool(fix_in(unfenced(settings=settings, group=OPSTREE))) == bool(wanted)


@pytest.mark.parametrize("group", [*OPERATORS, "example.com"])
def test_the_verdict_is_the_same_for_a_known_and_an_unknown_operator(group):
    plain = unfenced()
    managed = unfenced(group=group)
    assert (managed.result, managed.text) == (plain.result, plain.text)


def test_an_unknown_operator_gets_the_engines_setting_first():
    text = str(fix_in(unfenced(group="example.com")))
    assert text.startswith("on the servers of the Store default/db, set `min-replicas-to-write 1`")
    assert text.endswith("look for a field of the Store default/db that does this")


def test_zalando_gets_a_field_of_its_resource():
    (change,) = fix_in(unfenced("postgresql", {}, ZALANDO)).changes
    assert (change.target.api_version, change.target.key) == (f"{ZALANDO}/v1", "default/db")
    assert (change.path, change.new) == (("spec", "patroni", "synchronous_mode"), True)


def test_a_list_of_settings_keeps_its_other_lines():
    spec = {"redis": {"customConfig": ["maxmemory 1gb", "min-replicas-to-write 0"]}}
    (change,) = fix_in(unfenced(group=FRESHWORKS, spec=spec)).changes
    assert change.path == ("spec", "redis", "customConfig")
    assert change.new == ["maxmemory 1gb", *FENCING]


def test_a_list_with_a_password_is_extended_without_being_recorded():
    spec = {"redis": {"customConfig": ["masterauth marmalade"]}}
    assert "marmalade" not in str(fields_of({"spec": spec}, FRESHWORKS))
    (change,) = fix_in(unfenced(group=FRESHWORKS, spec=spec)).changes
    assert (type(change), change.items) == (AddItems, FENCING)


def test_a_lossy_handover_is_fixed_in_the_shutdown_script_where_an_operator_takes_one():
    story = failover("evict", application_stays=12, goes_on=12, engine="redis", settings=UNFENCED)
    story.options["operator"] = FRESHWORKS
    fix = str(fix_in(story.tell().checks()["data"]))
    assert "CLIENT PAUSE" in fix
    assert "spec.redis.shutdownConfigMap" in fix


def test_a_config_map_is_created_only_if_the_resource_names_none():
    created, named = fix_in(unfenced(group=OPSTREE)).changes
    assert (type(created), named.new) == (AddObject, created.target.name)
    assert created.fields["data"]["redis-additional.conf"].splitlines()[:2] == FENCING

    spec = {"redisConfig": {"additionalRedisConfig": "own"}}
    data = {"redis-additional.conf": "maxmemory 1gb\n"}
    own = DatabaseObject(0.0, "data", "v1", "ConfigMap", "default", "own", data)
    (change,) = fix_in(unfenced(group=OPSTREE, spec=spec, records=[own])).changes
    assert change.target.name == "own"
    assert change.new.splitlines()[:3] == ["maxmemory 1gb", *FENCING]


@pytest.mark.parametrize(
    ("engine", "settings", "flags"),
    [
        ("redis", {}, ["CLIENT_REPLICAS=1"]),
        ("redis", {"WAIT": "1"}, []),
        ("mongodb", {"replicaSet": "a", "w": "1"}, ["CLIENT_WRITE_CONCERN=majority"]),
    ],
)
def test_a_bounded_loss_gets_the_clients_setting_as_a_flag(engine, settings, flags):
    story = failover(tail=1.0, engine=engine, settings=settings, options={"maxLoss": 0})
    fix = fix_in(story.tell().checks()["data"])
    assert list(fix.changes) == [AddFlag("--client-env", flag) for flag in flags]


@pytest.mark.parametrize(
    ("concern", "result"), [("1", "pass"), ("majority", "fail"), ("unknown", "inconclusive")]
)
def test_mongodb_may_lose_writes_only_if_its_write_concern_is_known_to_allow_that(concern, result):
    settings = {"replicaSet": "a", "defaultWriteConcern": concern}
    story = failover(tail=1.0, engine="mongodb", settings=settings)
    assert story.tell().checks()["data"].result == result


def manager_fix(app, manager, pods, holder=""):
    """The fix for a failover manager that died with the primary. `holder` holds a Lease."""
    names = [f"default/watcher-{number}" for number in range(pods)]
    stretches = [Stretch(OLD, 0, FAULT), Stretch(OLD, HEALING, END)]
    story = Story("node", stretches, engine="redis", also_hit=names[:1])
    story.options["failover"] = manager
    template = {"metadata": {"labels": {"app": app}}, "spec": {"containers": []}}
    spec = {"replicas": pods, "selector": {"matchLabels": {"app": app}}, "template": template}
    story.records += [
        AppState(0.0, app, names),
        LeaseHeld(0.0, "default/lock", holder, 1),
        PodSettings(0.0, names[0], owner="StatefulSet", owner_name="watcher"),
        ObjectSettings(
            t=0.0, api_version="apps/v1", kind="StatefulSet", name="default/watcher", spec=spec
        ),
    ]
    return fix_in(story.tell().checks()["failover/data"])


def test_an_operator_that_holds_no_lease_gets_no_second_replica():
    fix = manager_fix("operator", "the operator x", 1, holder="other-0_a1")
    assert fix.changes == ()
    assert fix.advice.startswith("enable leader election")


@pytest.mark.parametrize(
    ("app", "manager", "pods", "replicas"),
    [
        ("operator", "the operator x", 1, 2),
        ("sentinel", "Sentinel", 1, 3),
        ("sentinel", "Sentinel", 2, 3),
    ],
)
def test_a_failover_manager_gets_enough_replicas_to_lose_one(app, manager, pods, replicas):
    holder = "watcher-0_a1" * (app == "operator")
    count, spreading = manager_fix(app, manager, pods, holder).changes
    assert (count.target.name, count.present, count.new) == ("watcher", pods, replicas)
    assert "topologySpreadConstraints" in spreading.path


def stale_fix(group="", selector=None, sentinel=None, followed=True):
    """The fix for the Service `rw`. `sentinel` is the name of a Service that the run saw, or ""."""
    story = failover(engine="redis")
    services = {"rw": selector, **({sentinel: {}} if sentinel else {})}
    story.records += [
        DatabaseObject(0.0, "data", "v1", "Service", "default", name, {"spec.selector": labels})
        for name, labels in services.items()
    ]
    story.records.append(WriteEndpoint(0.0, "data", "rw", "rw"))
    if sentinel is not None:
        story.records.append(WriteEndpoint(0.0, "data", "Sentinel", "", sentinel or "10.0.0.1"))
    journal = story.tell().journal()
    run = DatabaseRun(journal, journal.of(LoadStarted)[0])
    diagnosis = stale_service(run, "", "rw", ["Sentinel"] * followed)
    check = conclude("failover", "", [Violation(END, "", diagnoses=[diagnosis])])
    return fix_in(in_operators_terms(check, run, group))


@pytest.mark.parametrize("group", ["", OPSTREE, FRESHWORKS, "example.com"])
def test_a_stale_service_is_replaced_by_the_sentinels_service_only_if_that_exists(group):
    assert stale_fix(group, sentinel="watchers").changes == (AddFlag("--service", "watchers"),)
    without_service = stale_fix(group, sentinel="")
    assert ("ask Sentinel" in without_service.advice, without_service.changes) == (True, ())
    assert "--service" not in str(stale_fix(group))
    assert "Sentinel" not in str(stale_fix(group, sentinel="watchers", followed=False))


def test_a_role_label_is_advised_only_to_a_service_that_selects_a_fixed_pod():
    assert "role label" in str(stale_fix(selector={"statefulset.kubernetes.io/pod-name": "db-0"}))
    text = str(stale_fix(selector={"role": "master"}))
    assert ("role label" in text, "`role=master`" in text) == (False, True)


@pytest.mark.parametrize("cause", DatabaseCause)
def test_a_fix_names_sentinel_only_if_the_database_has_one(cause):
    def advice(host):
        story = failover(engine="redis", settings=UNFENCED)
        story.records.append(WriteEndpoint(0.0, "data", "writes", host))
        journal = story.tell().journal()
        return str(fix_of(DatabaseRun(journal, journal.of(LoadStarted)[0]), cause))

    assert "Sentinel" not in advice("db")
    assert ("Sentinel" in advice("")) == (cause in ("emptyPrimary", "slowFailover"))


def test_a_database_without_sentinels_is_told_how_its_operator_adds_them():
    assert "`spec.sentinel`" in str(stale_fix(OPSTREE))


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.tool("kubectl")
@pytest.mark.parametrize(
    ("engine", "group", "spec", "added"),
    [
        (
            "postgresql",
            ZALANDO,
            {"patroni": {"ttl": 30}},
            {"patroni": {"ttl": 30, "synchronous_mode": True}},
        ),
        (
            "postgresql",
            "postgresql.cnpg.io",
            {},
            {"postgresql": {"synchronous": {"method": "any", "number": 1}}},
        ),
        (
            "redis",
            FRESHWORKS,
            {"redis": {"replicas": 3}},
            {"redis": {"replicas": 3, "customConfig": FENCING}},
        ),
        (
            "redis",
            FRESHWORKS,
            {"redis": {"customConfig": ["masterauth marmalade"]}},
            {"redis": {"customConfig": ["masterauth marmalade", *FENCING]}},
        ),
        ("redis", OPSTREE, {}, {"redisConfig": {"additionalRedisConfig": "db-settings"}}),
    ],
)
def test_kustomize_applies_the_patch_of_a_known_operator(tmp_path, engine, group, spec, added):
    spec = {"size": 3, **spec}
    resource = {
        "apiVersion": f"{group}/v1",
        "kind": "Store",
        "metadata": {"name": "db"},
        "spec": spec,
    }
    changes = fix_in(unfenced(engine, UNFENCED, group, spec)).changes
    for name, text in files_of(extended(Component(), changes, [Definition.of(resource)])).items():
        assert "marmalade" not in text
        (tmp_path / name).write_text(text)
    built = {obj["metadata"]["name"]: obj for obj in patched([resource], tmp_path)}
    assert built.pop("db")["spec"] == {"size": 3, **added}
    assert list(built) == ["db-settings"] * (group == OPSTREE)
