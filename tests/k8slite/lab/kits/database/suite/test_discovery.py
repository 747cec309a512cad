"""The rules that find a database's members, endpoint and login, and the tests planned for it."""

import base64

import attrs
import pytest

from k8slite.cli.command import main
from k8slite.grammar.fields import Invalid
from k8slite.lab.kits.database.suite import discovery, endpoints
from k8slite.lab.kits.database.suite.logins import Login, certificates_for, logins_for
from k8slite.lab.kits.database.suite.scenarios import Options, plan_tests
from k8slite.lab.suites.shared.contract import scenario_of
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.application.status import Status

CLAIM = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
POD_NAME = "statefulset.kubernetes.io/pod-name"
GROUP = {"name": "shop", "ip": "ip-db-1", "down-after-milliseconds": "5000"}


def server(name, role="replica", engine="redis", port=6379, labels=None, volumes=(), **status):
    workload = name.rpartition("-")[0]
    metadata = {"namespace": "default", "name": name, "labels": labels or {"app": workload}}
    mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes]
    status.setdefault("directory", "/data")
    pod = {
        "metadata": {**metadata, "ownerReferences": [{"uid": workload}]},
        "spec": {
            "containers": [{"name": "main", "volumeMounts": mounts}],
            "volumes": list(volumes),
            "nodeName": f"node-{name.rpartition('-')[2]}",
        },
        "status": {"podIP": f"ip-{name}"},
    }
    (info,) = PodInfo.of([pod])
    return discovery.Server(
        info, f"default/{workload}", engine, port, Login(), Status(role, **status)
    )


def route(name, *pods, port=6379, **spec):
    service = {"metadata": {"name": name}, "spec": spec}
    return discovery.Route(service, port, port, frozenset(f"ip-{pod}" for pod in pods))


def database_of(members, **fields):
    fields.setdefault("endpoints", [discovery.Endpoint(port=6379)])
    return discovery.Database(
        members=members, selector="app=db", container="main", login=Login(), **fields
    )


def names(members):
    return [member.pod.name for member in members]


MEMBERS = [server("db-1", "primary"), server("db-0"), server("db-2")]
PROXY = server("haproxy-0", "primary", address="ip-db-1")
SENTINELS = [server(f"sentinel-{n}", "monitor", port=26379, groups=[GROUP]) for n in range(2)]
EVERY_MEMBER = route("db", "db-0", "db-1", "db-2")
PER_POD = [route(f"db-{n}", f"db-{n}", selector={POD_NAME: n}) for n in range(3)]


def test_the_settings_line_shows_the_sentinels_timeout():
    (group,) = SENTINELS[0].watches
    monitoring = discovery.Endpoint(port=26379, group=group, monitors=SENTINELS)
    facts = database_of(MEMBERS, monitoring=monitoring).facts()
    assert facts["settings"] == "down-after-milliseconds=5000"


def test_proxies_and_sentinels_are_no_members():
    members = discovery.choose_members([PROXY, *SENTINELS, *reversed(MEMBERS)], "")
    assert names(members) == ["db-1", "db-0", "db-2"]


@pytest.mark.parametrize(
    "says",
    [
        {"source": "ip-b-0"},
        {"source": "orders"},
        {"source": "10.96.0.7"},
        {"source": "b-0.orders.default.svc.cluster.local"},
        {"source": "orders.default", "lineage": "of-a"},
        {"lineage": "of-b"},
    ],
)
def test_a_replica_joins_the_database_that_it_follows_whatever_its_labels(says):
    labels = {"instance": "a"}
    servers = [
        server("a-0", "primary", labels=labels, lineage="of-a"),
        server("b-0", "primary", lineage="of-b"),
        server("readers-0", labels=labels, **says),
        server("archive-0", source="ip-readers-0"),
    ]
    routes = [route("orders", "b-0", clusterIP="10.96.0.7")]
    assert names(discovery.choose_members(servers, "a", routes)) == ["a-0"]
    assert names(discovery.choose_members(servers, "b", routes)) == [
        "b-0",
        "archive-0",
        "readers-0",
    ]
    with pytest.raises(Invalid, match=r"several databases.*\n.*\n  default/b \(Redis, 3 pods\)"):
        discovery.choose_members(servers, "", routes)


@pytest.mark.parametrize("says", [{}, {"source": "db.elsewhere"}, {"source": "db.example.com"}])
def test_a_replica_of_an_unknown_primary_joins_no_database(says):
    servers = [server("db-0", "primary"), server("readers-0", **says)]
    routes = [route("db", "db-0")]
    assert names(discovery.choose_members(servers, "db", routes)) == ["db-0"]
    with pytest.raises(NotReady, match="default/readers"):
        discovery.choose_members(servers, "", routes)


@pytest.mark.parametrize(
    ("directory", "observed", "erased"),
    [
        ("/data/db", [], ["data"]),
        ("", ["/data", "/data/wal/pg_wal"], ["data", "data/wal"]),
        ("/database", ["/"], None),
        ("", [], None),
    ],
)
def test_disk_loss_erases_only_the_volumes_with_the_data_and_log(directory, observed, erased):
    volumes = [CLAIM | {"name": name} for name in ("backups", "data", "data/wal")]
    members = [server(f"db-{n}", volumes=volumes, directory=directory) for n in range(2)]
    members = [attrs.evolve(member, directories=observed) for member in members]
    (test,) = plan_tests(database_of(members), Options(), ["disk-loss"], nodes=3, runtime="oci")
    steps = scenario_of(test.name, test.spec).steps
    faults = [step.fault for step in steps if hasattr(step, "fault")]
    assert [list(fault.effect.volumes) for fault in faults] == ([erased] * 2 if erased else [])
    assert bool(test.skipped) == (erased is None)


@pytest.mark.parametrize(
    ("other", "error", "message"),
    [
        (server("db-3", "primary", sharded=True), Invalid, "is sharded"),
        (server("db-3", "denied", error="WRONGPASS"), discovery.LoginRefused, "--password"),
        (server("db-3", "primary"), NotReady, "several primaries"),
        (
            server("db-3", "primary", error="no grant"),
            NotReady,
            "writable replicas, since no grant",
        ),
    ],
)
def test_an_untestable_database_is_refused_with_advice(other, error, message):
    with pytest.raises(error, match=message):
        discovery.choose_members([*MEMBERS, other], "")


@pytest.mark.parametrize(("is_operated", "term"), [(True, "index"), (False, "index in (1,2)")])
def test_the_selector_includes_a_member_that_an_operator_gives_the_next_number(is_operated, term):
    selectors = [{"app": "db", "index": number} for number in "12"]
    pods = [member.pod for member in MEMBERS]
    assert discovery.selector_of(pods, selectors, is_operated=is_operated) == f"app=db,{term}"


def test_the_selector_survives_a_failover_and_an_update():
    labels = {"cluster": "shop", "cnpg.io/instanceRole": "primary", "pod-template-hash": "1"}
    assert discovery.selector_of([server("db-0", labels=labels).pod], [{}]) == "cluster=shop"
    selectors = [{"app": "db", "part": "master"}, {"app": "db", "part": "replica"}]
    assert (
        discovery.selector_of([m.pod for m in MEMBERS], selectors)
        == "app=db,part in (master,replica)"
    )


RW = route("db-rw", "db-1", selector={"role": "primary"})
TO_SENTINELS = route("all", "sentinel-0", "sentinel-1", port=26379)
READ_PROXY = server("reader-0", address="ip-db-0")


def endpoints_of(others, routes, service="", members=MEMBERS):
    servers = [*members, *others]
    sentinel = endpoints.find_monitors(members, servers, routes)
    return endpoints.choose_endpoints(members, servers, routes, sentinel, service)


@pytest.mark.parametrize(
    ("others", "routes", "hosts"),
    [
        ([], [EVERY_MEMBER, *PER_POD, RW], ["db-rw"]),
        ([], [RW, route("twin", "db-1", selector={"role": "primary"})], ["db-rw"]),
        ([], [EVERY_MEMBER, *PER_POD], [""]),
        ([PROXY], [EVERY_MEMBER, route("proxy", "haproxy-0")], ["proxy"]),
        (
            [PROXY, READ_PROXY],
            [route("proxy", "haproxy-0"), route("reads", "reader-0"), RW],
            ["db-rw", "proxy"],
        ),
        (SENTINELS, [RW, TO_SENTINELS], ["all", "db-rw"]),
        (SENTINELS, [PER_POD[1], TO_SENTINELS], ["all", "db-1"]),
        (SENTINELS, [*PER_POD, TO_SENTINELS], ["all"]),
    ],
)
def test_every_write_endpoint_is_found_once(others, routes, hosts):
    found = endpoints_of(others, routes)
    assert [endpoint.host.removesuffix(".default") for endpoint in found] == hosts
    assert [bool(endpoint.group) for endpoint in found] == [host == "all" for host in hosts]


def test_a_write_service_that_leads_to_replicas_gets_a_warning():
    database = database_of(MEMBERS, endpoints=endpoints_of([], [EVERY_MEMBER], "db"))
    (warning,) = database.warnings()
    assert "db.default also leads to read-only replicas (db-0, db-2)" in warning


def test_a_headless_service_without_ports_leads_to_the_servers_port():
    service = {"metadata": {"name": "peers"}, "spec": {"clusterIP": "None"}}
    labels = {"kubernetes.io/service-name": "peers"}
    slices = [{"metadata": {"labels": labels}, "endpoints": [{"addresses": ["ip-db-1"]}]}]
    routes = discovery.routes_of([service], slices, [6379, 26379])
    assert [endpoint.text for endpoint in endpoints_of([], routes)] == ["peers.default:6379"]


@pytest.mark.parametrize("groups", [[], [{"name": "x", "ip": "0.0.0.0", "flags": "disconnected"}]])
def test_sentinels_that_monitor_nothing_yet_are_awaited(groups):
    idle = server("sentinel-2", "monitor", port=26379, groups=groups)
    for others in [idle], [*SENTINELS, idle]:
        with pytest.raises(NotReady, match="sentinel-2 does not monitor db-1"):
            endpoints_of(others, [RW])


def test_the_sentinels_of_another_database_are_not_awaited():
    group = {"name": "other", "ip": "ip-other-0", "flags": "master"}
    other = server("watcher-0", "monitor", port=26379, groups=[group])
    assert [endpoint.host for endpoint in endpoints_of([other], [RW])] == ["db-rw.default"]


def secret(name, owner="", **data):
    encoded = {key: base64.b64encode(value.encode()).decode() for key, value in data.items()}
    metadata = {"name": name, "ownerReferences": [{"uid": owner}]}
    return {"kind": "Secret", "metadata": metadata, "data": encoded}


def from_secret(variable, key):
    return {"name": variable, "valueFrom": {"secretKeyRef": {"name": "db", "key": key}}}


@pytest.mark.parametrize(
    ("engine", "container", "objects", "login"),
    [
        (
            "postgresql",
            {"env": [from_secret("REPLICATION_PASSWORD", "a"), from_secret("ROOT_PASSWORD", "b")]},
            [secret("db", a="other", b="right")],
            Login(password="right"),
        ),
        (
            "postgresql",
            {},
            [secret("x", password="no"), secret("y", "db", username="u", password="p", dbname="d")],
            Login("u", "p", "d"),
        ),
        (
            "redis",
            {"envFrom": [{"secretRef": {"name": "db"}}]},
            [secret("db", **{"tls.crt": "two\nlines", "default": "right\n"})],
            Login(password="right"),
        ),
        ("redis", {"args": ["--requirepass", "right"]}, [], Login(password="right")),
    ],
)
def test_the_likeliest_login_follows_the_one_without_a_password(engine, container, objects, login):
    pod = {"metadata": {"ownerReferences": [{"uid": "db"}]}, "spec": {"containers": [container]}}
    assert logins_for(pod, engine, objects, Login())[:2] == [Login(), login]


def test_a_client_certificate_is_paired_with_its_own_key():
    files = {
        f"{name}.crt": f"-----BEGIN CERTIFICATE-----{name}" for name in ("ca", "tls", "client")
    }
    files |= {f"{name}.key": f"PRIVATE KEY-----{name}" for name in ("ca", "tls", "client")}
    volumes = [{"secret": {"secretName": "db"}}]
    pod = {"metadata": {}, "spec": {"containers": [], "volumes": volumes}}
    envs = [Login(tls=tls).env for tls in certificates_for(pod, [secret("db", **files)])]
    assert envs[0] == {"CLIENT_TLS": "1"}
    assert [(env["CLIENT_TLS_CERT"], env["CLIENT_TLS_KEY"]) for env in envs[1:]] == [
        (files[f"{name}.crt"], files[f"{name}.key"]) for name in ("client", "tls")
    ]


def test_the_delays_of_the_members_probes_extend_the_time_to_recover():
    members = [server(f"db-{number}", volumes=[CLAIM]) for number in range(3)]
    probe = {"initialDelaySeconds": 30, "periodSeconds": 15, "successThreshold": 3}
    for member in members:
        member.pod.obj["spec"]["containers"].append({"name": "sentinel", "readinessProbe": probe})
    (test,) = plan_tests(database_of(members), Options(), ["outage"], nodes=3, runtime="oci")
    assert scenario_of(test.name, test.spec).recovery_timeout == 120 + 3 * 75


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ([], "give the database's manifests with -f"),
        (["--name", "x", "--max-loss", "few"], "--max-loss must be a number of writes"),
        (["--name", "x", "--failover-timeout", "0"], "--failover-timeout must be longer"),
        (["--name", "x", "--pods", "a b"], "--pods must be a label selector"),
    ],
)
def test_bad_flags_are_refused_before_a_cluster_starts(flags, message, capsys):
    assert main(["chaos", "database", *flags]) == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    "step",
    [
        {"kill": {"target": "node-1", "container": "redis"}},
        {"maintenance": {"task": "reschedule", "allPods": True}},
    ],
)
def test_the_options_of_the_tests_are_refused_where_they_mean_nothing(step):
    with pytest.raises(Invalid, match="applies only to"):
        scenario_of("x", {"apps": [{"name": "db", "pods": "default/app=db"}], "steps": [step]})
