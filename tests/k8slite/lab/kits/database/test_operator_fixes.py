"""From the objects that a run records to the fix in an operator's own terms."""

from types import SimpleNamespace

import pytest
import trio

from k8slite.api.kinds import KIND, Kind
from k8slite.lab.checkers.checker import conclude
from k8slite.lab.journal import LoadStarted
from k8slite.lab.journal.fixes import Fix, SetField, Target
from k8slite.lab.journal.verdict import Violation
from k8slite.lab.kits.database import objects as database_objects
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.fixes import diagnose, in_operators_terms
from k8slite.lab.kits.database.runs import DatabaseRun
from tests.k8slite.lab.kits.database.failover_model import END, failover
from tests.k8slite.lab.kits.database.test_database_fixes import (
    FRESHWORKS,
    OPSTREE,
    UNFENCED,
    ZALANDO,
    fix_in,
)

CNPG = "postgresql.cnpg.io"
MARIADB = "k8s.mariadb.com"
NO_STANDBY = {"synchronous_commit": "on", "synchronous_standby_names": ""}
LOCAL = {"synchronous_commit": "local", "synchronous_standby_names": "ANY 2 (a,b)"}
COMMIT = {"spec.postgresql.parameters.synchronous_commit": "on"}
APART = {"enablePodAntiAffinity": True, "podAntiAffinityType": "required"}
ANY_TWO = {"method": "any", "number": 2}


def obj(kind, name, namespace="default", **fields):
    return {"kind": kind, "metadata": {"name": name, "namespace": namespace}, **fields}


class Api:
    def __init__(self, objects):
        self.objects = objects

    async def list(self, kind):
        return SimpleNamespace(items=[o for o in self.objects if o["kind"] == kind.kind])

    async def get(self, kind, name, namespace):
        wanted = {"name": name, "namespace": namespace}
        return next(o for o in (await self.list(kind)).items if o["metadata"] == wanted)


@pytest.fixture(autouse=True)
def custom_kinds(monkeypatch):
    async def kind_named(api, word):
        name, _, group = word.partition(".")
        if name == "configmap":
            return KIND["configmaps"]
        name = {"operatorconfiguration": "OperatorConfiguration"}.get(name, name)
        return Kind(group or ZALANDO, "v1", name, f"{name.lower()}s", namespaced=True)

    monkeypatch.setattr(database_objects, "kind_named", kind_named)


def recorded(group, spec, others=(), hosts=()):
    records = []
    journal = SimpleNamespace(write=records.append, now=lambda: 0.0)
    pod = SimpleNamespace(namespace="default")
    pool = SimpleNamespace(listed=[pod], journal=journal, load="data")
    api = Api([obj("Store", "db", spec=spec), *others])
    trio.run(database_objects.record_objects, api, pool, f"Store.{group}/db", hosts)
    return records


def fix_for(cause, group, spec, settings=NO_STANDBY, others=(), fix=None):
    engine = "redis" if group in (FRESHWORKS, OPSTREE) else "postgresql"
    engine = "mysql" if group == MARIADB else engine
    story = failover(engine=engine, settings=settings)
    story.records += recorded(group, spec, others)
    journal = story.tell().journal()
    run = DatabaseRun(journal, journal.of(LoadStarted)[0])
    diagnosis = diagnose(run, DatabaseCause(cause), "", fix=fix)
    check = conclude("data", "", [Violation(END, "", diagnoses=[diagnosis])])
    return fix_in(in_operators_terms(check, run, group))


def patch_of(fix):
    return {".".join(change.path): change.new for change in fix.changes}


def test_patroni_is_made_strict_if_synchronous_mode_left_it_without_a_standby():
    patroni = {"synchronous_mode": True}
    fix = fix_for("unfencedPrimary", ZALANDO, {"patroni": patroni})
    assert patch_of(fix) == {"spec.patroni.synchronous_mode_strict": True}
    patroni["synchronous_mode_strict"] = True
    fix = fix_for("unfencedPrimary", ZALANDO, {"patroni": patroni})
    assert (fix.changes, "in force already" in str(fix)) == ((), True)


@pytest.mark.parametrize(
    ("synchronous", "settings", "patch"),
    [
        (ANY_TWO, LOCAL, COMMIT),
        ({"method": "any", "number": 1, "dataDurability": "required"}, LOCAL, COMMIT),
        (
            {**ANY_TWO, "dataDurability": "preferred"},
            NO_STANDBY,
            {"spec.postgresql.synchronous.dataDurability": "required"},
        ),
        (
            None,
            {**NO_STANDBY, "synchronous_commit": "local"},
            {"spec.postgresql.synchronous": {"method": "any", "number": 1}, **COMMIT},
        ),
    ],
)
def test_cloudnativepg_gets_only_the_settings_that_are_missing(synchronous, settings, patch):
    spec = {"postgresql": {"synchronous": synchronous}}
    assert patch_of(fix_for("asynchronousReplication", CNPG, spec, settings)) == patch


@pytest.mark.parametrize(
    ("cause", "patch", "spec"),
    [
        ("refusedConnections", {"spec.smartShutdownTimeout": 0}, {"smartShutdownTimeout": 0}),
        (
            "membersTogether",
            {f"spec.affinity.{name}": value for name, value in APART.items()},
            {"affinity": APART},
        ),
    ],
)
def test_a_field_of_cloudnativepg_is_patched_unless_it_is_in_force(cause, patch, spec):
    assert patch_of(fix_for(cause, CNPG, {})) == patch
    fix = fix_for(cause, CNPG, spec)
    assert (fix.changes, "in force already" in str(fix)) == ((), True)


@pytest.mark.parametrize(
    ("variable", "kind", "sections", "value"),
    [
        ("CONFIG_MAP_NAME", "ConfigMap", ["data"], "true"),
        (
            "POSTGRES_OPERATOR_CONFIGURATION_OBJECT",
            "OperatorConfiguration",
            ["configuration", "kubernetes"],
            True,
        ),
    ],
)
def test_zalandos_readiness_probe_is_enabled_in_its_own_config(variable, kind, sections, value):
    container = {"env": [{"name": variable, "value": "own"}]}
    config = obj(kind, "own", "system")
    others = [obj("Pod", "operator", "system", spec={"containers": [container]}), config]
    (change,) = fix_for("stalePromotion", ZALANDO, {}, others=others).changes
    assert (change.target.kind, change.target.key) == (kind, "system/own")
    assert (change.path, change.new) == ((*sections, "enable_readiness_probe"), value)
    for section in sections:
        config = config.setdefault(section, {})
    config["enable_readiness_probe"] = value
    assert "in force already" in str(fix_for("stalePromotion", ZALANDO, {}, others=others))


@pytest.mark.parametrize(
    ("cause", "group", "spec", "in_force"),
    [
        ("lossyHandover", FRESHWORKS, {"redis": {"shutdownConfigMap": "mine"}}, "name the copy"),
        (
            "ephemeralData",
            FRESHWORKS,
            {"redis": {"storage": {"persistentVolumeClaim": {"spec": {}}}}},
            "set `spec.redis.storage",
        ),
        ("ephemeralData", OPSTREE, {"storage": {"volumeClaimTemplate": {"spec": {}}}}, "set `spec"),
        ("staleService", OPSTREE, {"sentinel": {"password": "marmalade"}}, "add them"),
    ],
)
def test_a_repair_is_not_advised_once_its_field_is_set(cause, group, spec, in_force):
    before = str(fix_for(cause, group, {}))
    assert (in_force in before, "the Store default/db" in before) == (True, True)
    assert in_force not in str(fix_for(cause, group, spec))
    assert "marmalade" not in str(recorded(group, spec))


@pytest.mark.parametrize("group", [FRESHWORKS, ZALANDO])
def test_a_failover_timeout_is_lowered_in_the_named_resource(group):
    assert "the Store default/db" in str(fix_for("slowFailover", group, {}))


def test_the_custom_resource_owns_a_workload_without_owner_references():
    change = SetField(Target("apps/v1", "StatefulSet", "default", "db"), ("spec", "a"), None, 1)
    fix = fix_for("membersTogether", "example.com", {}, fix=Fix("spread", (change,)))
    assert [change.target.owner for change in fix.changes] == ["Store db"]


@pytest.mark.parametrize(("line", "is_patched"), [("hz 20", True), ("requirepass jam", False)])
def test_opstrees_config_map_is_recorded_and_patched_unless_it_has_a_password(line, is_patched):
    spec = {"redisConfig": {"additionalRedisConfig": "own"}}
    others = [obj("ConfigMap", "own", data={"redis-additional.conf": f"{line}\n", "a": "jam"})]
    assert "jam" not in str(recorded(OPSTREE, spec, others))
    fix = fix_for("unfencedPrimary", OPSTREE, spec, UNFENCED, others)
    assert "min-replicas-to-write 1" in str(fix)
    assert [line in c.new for c in fix.changes if isinstance(c, SetField)] == [True] * is_patched


def test_only_the_services_that_the_clients_use_are_recorded():
    others = [obj("Service", name, spec={"selector": {"role": name}}) for name in ("rw", "ro")]
    resource, service = recorded("example.com", {"password": "jam"}, others, ["rw.default.svc"])
    assert (resource.is_resource, resource.fields) == (True, {})
    assert (service.name, service.fields) == ("rw", {"spec.selector": {"role": "rw"}})


def test_another_programs_config_map_is_not_mistaken_for_zalandos_configuration():
    names = {"CONFIG_MAP_NAME": "other", "POSTGRES_OPERATOR_CONFIGURATION_OBJECT": "own"}
    others = [obj("ConfigMap", "other"), obj("OperatorConfiguration", "own")]
    for variable, name in names.items():
        container = {"env": [{"name": variable, "value": name}]}
        others.append(obj("Pod", name, spec={"containers": [container]}))
    fix = fix_for("stalePromotion", ZALANDO, {}, others=others)
    assert [change.target.name for change in fix.changes] == ["own"]


def test_a_fix_of_zalandos_configuration_also_restarts_the_operator():
    pod = {"containers": [{"env": [{"name": "CONFIG_MAP_NAME", "value": "operator"}]}]}
    others = [obj("Pod", "operator-1", spec=pod), obj("ConfigMap", "operator", data={})]
    others.append(obj("Deployment", "operator", spec={"template": {"spec": pod}}))
    others.append(obj("Deployment", "web", spec={"template": {"spec": {"containers": [{}]}}}))
    fix = fix_for("membersTogether", ZALANDO, {}, others=others)
    setting, restart = fix.changes
    assert (setting.target.kind, restart.target.kind) == ("ConfigMap", "Deployment")
    assert (restart.target.name, restart.path[:3]) == ("operator", ("spec", "template", "metadata"))
    assert "restarts it" in str(fix)


def test_an_operator_gets_the_fields_that_it_has_and_the_fix_keeps_its_price():
    settings = {"log_bin": "ON", "sync_binlog": "0", "innodb_flush_log_at_trx_commit": "2"}
    fix = fix_for("unsyncedWrites", MARIADB, {}, settings)
    field, setting = fix.changes
    assert (field.path, field.new) == (("spec", "replication", "syncBinlog"), 1)
    assert setting.name == "innodb_flush_log_at_trx_commit"
    assert "each write then waits for the disk" in str(fix)
