"""What `--dry-run` reports, supplies and skips, and that saved scenarios deploy the same."""

import io
import json
from pathlib import Path

import pytest
import yaml

from k8slite.cli.main import main
from k8slite.lab.kits.service.suite.suite import Suite
from k8slite.lab.objects.templates import templates_in
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.suites.preflight.check import Check
from k8slite.lab.suites.preflight.host_paths import NodeFiles
from k8slite.lab.suites.preflight.policies import blocking, passes_for
from k8slite.lab.suites.preflight.sources import Source
from k8slite.lab.suites.preflight.supplies import namespaces_for
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.deployment import this_machine
from k8slite.lab.suites.shared.output import save_tests
from tests.k8slite.lab.suites.preflight.samples import (
    LABELS,
    MONITOR,
    SERVICE,
    VOLUMES,
    administrator,
    claim,
    deployment,
    named,
    operator,
    policy,
    reading,
)

HARDWARE = this_machine(4, 3, NodeFiles(), may_grow=True)
ZONE = "topology.kubernetes.io/zone"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
APART = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": LABELS}}
ROLLOUT = {**deployment(), "apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout"}
NFS = {"server": "files.example", "path": "/"}


def mounting(**source):
    mounts = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    return deployment(container=mounts, volumes=[{"name": "v", **source}])


def write(*objects, name="app.yaml"):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(yaml.dump_all(objects))
    return name


def stored(*objects):
    return [manifest.obj for manifest in Source(write(*objects)).read().manifests]


def pipe(monkeypatch, text):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode())))


@pytest.fixture(autouse=True)
def dry_run(tmp_path, monkeypatch, capsys):
    def run(*flags, suite="service"):
        code = main(["chaos", suite, "web", "--dry-run", "-o", "json", "-f", *flags])
        setup = json.loads(capsys.readouterr().out)["setup"]
        assert code == (2 if setup["obstacles"] else 0)
        return setup

    monkeypatch.chdir(tmp_path)
    return run


@pytest.mark.parametrize("suite", ["service", "leader"])
def test_one_run_lists_the_obstacles_of_all_files(dry_run, suite):
    write(named("apps/v1", "Deploymnet"), name="k8s/a.yaml")
    write(deployment("other", replicas=-1), name="k8s/b.yaml")
    write(deployment(container=reading("user", "password")), SERVICE, name="k8s/more/c.yaml")
    kind, field, secret = dry_run("k8s", "-R", "-n", "shop", suite=suite)["obstacles"]
    assert (kind["file"], field["file"]) == ("k8s/a.yaml:2", "k8s/b.yaml:6")
    assert secret["file"] == "k8s/more/c.yaml:1"
    assert secret["remedy"] == (
        "add --setup 'kubectl create secret generic db -n shop "
        "--from-literal=password=VALUE --from-literal=user=VALUE'"
    )


@pytest.mark.parametrize(
    ("objects", "words"),
    [
        ([mounting(configMap={"name": "x"})], "create configmap x"),
        ([mounting(nfs=NFS)], "the nfs volume 'v'"),
        ([mounting(hostPath={"path": "/no/such", "type": "Directory"})], "Directory /no/such"),
        ([deployment(volumes=VOLUMES)], "PersistentVolumeClaim default/web is missing"),
        ([ROLLOUT], "without Argo Rollouts"),
        ([deployment("other")], "selects no pods (app=web)"),
        ([deployment(), named("policy.k8s.io/v1", "PodDisruptionBudget")], "apiVersion: policy/v1"),
        ([deployment(container={"image": "web:${TAG}"})], "envsubst"),
        ([deployment(nodeSelector={"kubernetes.io/os": "windows"})], "windows"),
        ([deployment(replicas=5, affinity={"podAntiAffinity": {REQUIRED: [APART]}})], "--nodes 6"),
        ([deployment(container=reading("a")), named("v1", "Secret", "db")], "lacks keys"),
        ([deployment(container=reading("a")), *operator("get")], "Secret default/db is missing"),
        (
            [deployment(container=reading("a")), named("bitnami.com/v1", "SealedSecret", "db")],
            "Sealed Secrets controller",
        ),
    ],
)
def test_each_mistake_is_one_obstacle(dry_run, objects, words):
    (obstacle,) = dry_run(write(SERVICE, *objects))["obstacles"]
    assert words in obstacle["problem"] + obstacle["remedy"]


@pytest.mark.parametrize(
    "objects",
    [
        [deployment(container=reading("a", optional=True), imagePullSecrets=[{"name": "pull"}])],
        [deployment(volumes=[{"name": "unused", "secret": {"secretName": "x"}}])],
        [mounting(hostPath={"path": "/", "type": "Directory"})],
        [mounting(hostPath={"path": "/no/such", "type": "DirectoryOrCreate"})],
        [deployment(), deployment("idle", 0, reading("a"))],
        [deployment(container=reading("a")), *operator("create")],
        [deployment(container=reading("a")), named("v1", "Secret", "db", stringData={"a": "b"})],
    ],
)
def test_what_keeps_no_pod_from_starting_is_no_obstacle(dry_run, objects):
    assert dry_run(write(SERVICE, *objects))["obstacles"] == []


def test_a_host_path_of_the_machine_is_an_obstacle_until_the_nodes_get_it(dry_run, tmp_path):
    site = mounting(hostPath={"path": str(tmp_path), "type": "Directory"})
    (obstacle,) = dry_run(write(SERVICE, site))["obstacles"]
    assert f"--mount {tmp_path}" in json.dumps(obstacle)
    for flags in (["--mount", str(tmp_path.parent)], ["--isolated-nodes=false"]):
        assert dry_run(write(SERVICE, site), *flags)["obstacles"] == []
    creator = deployment("creator", volumes=[{"name": "v", "hostPath": {"path": str(tmp_path)}}])
    assert dry_run(write(SERVICE, site, creator))["obstacles"] == []


def test_missing_objects_and_kinds_count_only_after_the_setup_commands():
    spec = {"group": "monitoring.coreos.com", "names": {"kind": "ServiceMonitor"}}
    definition = named("apiextensions.k8s.io/v1", "CustomResourceDefinition", spec=spec)
    made = stored(named("v1", "Secret", "db", stringData={"a": "b"}), definition)
    source = Source(write(SERVICE, MONITOR, deployment(container=reading("a")))).read()
    checks = [Check([source], ["default/web"], existing) for existing in (None, [], made)]
    found = [check.findings(check.nodes(HARDWARE)) for check in checks]
    assert [(len(f.obstacles), len(f.skipped)) for f in found] == [(0, 1), (1, 1), (0, 0)]


def test_harmless_things_are_supplied_and_only_a_relevant_skip_warns(dry_run):
    pods = deployment(
        container={"resources": {"limits": {"cpu": 5000}}},
        serviceAccountName="robot",
        priorityClassName="high",
        nodeSelector={"pool": "web", "kubernetes.io/os": "linux"},
    )
    cloud = named("storage.k8s.io/v1", "StorageClass", "gp3", provisioner="ebs.csi.aws.com")
    mesh = named("networking.istio.io/v1", "VirtualService")
    setup = dry_run(write(SERVICE, pods, claim("gp3"), cloud, MONITOR, mesh), "-n", "shop")
    names = ["shop", "shop/robot", "high", "gp3", "pool=web", "cpu=20000"]
    assert [supply["name"] for supply in setup["supplied"]] == names
    assert len(setup["skipped"]) == 3
    assert [warning.split()[0] for warning in setup["warnings"]] == ["VirtualService"]


def test_each_node_pool_spans_the_zones_and_a_pinned_pod_stays_in_one():
    web = deployment(nodeSelector={"pool": "a"})
    database = deployment("db", nodeSelector={"pool": "b", ZONE: "eu-1"})
    nodes = Check([Source(write(web, database)).read()], [], []).nodes(HARDWARE)
    places = [(pool, zone) for pool in "ab" for zone in ("eu-1", "local-b", "local-c")]
    assert [(node["pool"], node[ZONE]) for node in nodes.labels] == places


@pytest.mark.parametrize(
    ("rules", "is_admitted"),
    [
        ([{"from": [{"podSelector": {}}]}], True),
        ([{"from": [{"podSelector": {}}], "ports": [{"port": "http"}]}], True),
        ([{"from": [{"podSelector": {}}], "ports": [{"port": 9090}]}], False),
        ([], False),
    ],
)
def test_the_load_reaches_only_ports_that_are_open_to_some_client(rules, is_admitted):
    pods = deployment(container={"ports": [{"name": "http", "containerPort": 8080}]})
    service, _, own = objects = stored(SERVICE, pods, policy(*rules))
    (pod,) = templates_in(objects)
    policies = stored(policy(*rules), *(supply.obj for supply in passes_for(service, objects)))
    assert blocking(pod, 8080, "172.30.0.11", policies) == ([] if is_admitted else [own])
    assert blocking(pod, 8080, "10.244.1.5", policies) == [own]


@pytest.mark.parametrize(
    ("command", "names"),
    [
        ("kubectl create secret generic db -n shop", ["shop"]),
        ("helm install --namespace=shop app ./chart", ["shop"]),
        ("kubectl create ns shop && kubectl -n shop apply -f x", []),
        ("helm list | head -n 1", []),
        ("kubectl apply -f secret.yaml", ["shop"]),
        ("./create-namespaces.sh", []),
    ],
)
def test_a_command_gets_the_namespace_that_it_names_but_does_not_create(command, names):
    assert [supply.name for supply in namespaces_for([command], "", ["shop"])[0]] == names


@pytest.mark.parametrize("mistake", [{"apiVersion": "extensions/v1beta1"}, {"sepc": {}}])
def test_a_mistake_in_a_workload_does_not_hide_its_missing_secret(dry_run, mistake):
    _, secret = dry_run(write(SERVICE, deployment(container=reading("a")) | mistake))["obstacles"]
    assert "Secret default/db" in secret["problem"]


@pytest.mark.parametrize("variable", [{"name": "PORT", "value": 80}, {"value": "x"}, "PORT=80"])
def test_an_invalid_value_does_not_hide_a_missing_secret(dry_run, variable):
    pods = deployment(container={"env": [variable, *reading("a", "b")["env"]]})
    _, secret = dry_run(write(pods, SERVICE), "-n", "shop")["obstacles"]
    assert secret["file"] == "app.yaml:1"
    assert "shop/db is missing, and is needed by deployment/web (keys: a, b)" in secret["problem"]


def test_an_old_api_version_is_listed_with_all_that_the_new_version_needs(dry_run):
    pods = deployment() | {"apiVersion": "extensions/v1beta1"}
    pods["spec"] = {"template": pods["spec"]["template"], "rollbackTo": {}}
    problems = str(dry_run(write(SERVICE, pods))["obstacles"])
    for words in ("apps/v1", "rollbackTo", "spec.selector: Required"):
        assert words in problems


def test_each_misspelt_field_is_one_obstacle(dry_run):
    pods = deployment(container={"ports": [{"containerport": 80}]}, nodeselector={})
    assert len(dry_run(write(SERVICE, pods))["obstacles"]) == 2


@pytest.mark.parametrize("binding", [{"volumeName": "disk"}, {}])
@pytest.mark.parametrize(
    ("source", "is_replaced"),
    [
        ({"nfs": NFS}, True),
        ({"csi": {"driver": "ebs.csi.aws.com", "volumeHandle": "vol-1"}}, True),
        ({"hostPath": {"path": "/data"}}, False),
        (None, True),
    ],
)
def test_a_claim_for_a_production_volume_gets_a_local_volume(dry_run, binding, source, is_replaced):
    wanted = claim("")
    wanted["spec"] |= binding
    spec = {"accessModes": ["ReadWriteMany"], "capacity": {"storage": "1Gi"}}
    volumes = [named("v1", "PersistentVolume", "disk", spec=spec | source)] if source else []
    setup = dry_run(write(SERVICE, deployment(volumes=VOLUMES), wanted, *volumes))
    kinds = ["StorageClass", "PersistentVolumeClaim"] if is_replaced else []
    assert [supply["kind"] for supply in setup["supplied"]] == kinds
    assert setup["obstacles"] == []


def test_an_undeclared_port_warns_and_a_headless_service_offers_any_port(dry_run):
    headless = {**SERVICE, "spec": {**SERVICE["spec"], "clusterIP": "None"}}
    pods = deployment(container={"ports": [{"containerPort": 3000}]})
    assert "the pods declare 3000" in dry_run(write(SERVICE, pods))["warnings"][0]
    command = ["chaos", "service", "web:3000", "--dry-run", "-f"]
    assert [main([*command, write(service, pods)]) for service in (SERVICE, headless)] == [2, 0]


@pytest.mark.parametrize("is_enabled", [True, False])
def test_an_apparmor_profile_needs_a_machine_with_apparmor(dry_run, monkeypatch, is_enabled):
    monkeypatch.setattr("k8slite.kubelet.node.apparmor.is_enabled", lambda: is_enabled)
    pods = deployment(securityContext={"appArmorProfile": {"type": "RuntimeDefault"}})
    assert bool(dry_run(write(SERVICE, pods))["obstacles"]) != is_enabled


def test_a_service_with_a_misspelt_kind_is_not_also_missing(dry_run):
    assert len(dry_run(write(SERVICE | {"kind": "SERVICE"}, deployment()))["obstacles"]) == 1


def test_piped_manifests_may_repeat_a_key_as_with_kubectl(dry_run, monkeypatch):
    pipe(monkeypatch, f"kind: Pod\n{yaml.dump_all([SERVICE, deployment()])}")
    setup = dry_run("-")
    assert (setup["obstacles"], setup["warnings"][0][:17]) == ([], "<stdin>:3: 'kind'")


def test_a_saved_scenario_deploys_the_same_objects_on_the_same_nodes(monkeypatch):
    pods = deployment(serviceAccountName="robot", nodeSelector={"pool": "web"})
    write(pods, MONITOR, name="k8s/deep/app.yaml")
    pipe(monkeypatch, yaml.dump(SERVICE))
    flags = {"files": ["k8s", "-"], "namespace": "shop", "is_recursive": True}
    suite = Suite(service="shop/web", load={}, kinds=[], **flags)
    save_tests(suite.clusters, [SuiteTest("crash", "crash")], Path("saved"))
    scenario = read_scenario("saved/crash.yaml")
    assert scenario.setup == (suite.clusters.deployment.manifests,)
    assert [obj.get("spec") for obj in scenario.setup[0].objects[2:]] == [
        pods["spec"],
        SERVICE["spec"],
    ]
    assert {node.labels for node in scenario.cluster.nodes} == {(("pool", "web"),)}


@pytest.mark.parametrize("labels", [{}, {"env": "${env}"}])
def test_a_service_in_another_namespace_is_suggested_even_if_it_is_invalid(dry_run, labels):
    metadata = {"metadata": {"name": "web", "namespace": "shop", "labels": labels}}
    cache = named("example.com/v1", "Cache") | {"spec": {"image": "cache"}}
    *invalid, name = dry_run(write(SERVICE | metadata, deployment() | metadata, cache))["obstacles"]
    assert len(invalid) == 2 * len(labels)
    assert "Valid: shop/web" in name["problem"]


def test_a_placeholder_is_not_suggested_as_a_namespace(dry_run):
    service = SERVICE | {"metadata": {"name": "web", "namespace": "${NS}"}}
    (obstacle,) = dry_run(write(service, deployment()))["obstacles"]
    assert "envsubst" in obstacle["remedy"]


def test_an_unrelated_mistake_does_not_hide_a_missing_controller(dry_run):
    invalid = named("v1", "ConfigMap", "Upper")
    _, rollout = dry_run(write(invalid, ROLLOUT))["obstacles"]
    assert "Argo Rollouts" in rollout["problem"]


@pytest.mark.slow
@pytest.mark.tool("kubectl")
def test_missing_generator_files_are_listed_with_the_keys_that_pods_read(dry_run):
    write(SERVICE, deployment(container=reading("user", "cert")), name="base/app.yaml")
    settings = [{"name": "settings", "files": ["app.ini"]}]
    base = {"resources": ["app.yaml"], "configMapGenerator": settings}
    secrets = [{"name": "db", "envs": [".env"], "files": ["cert=tls/db.pem"]}]
    write(base, name="base/kustomization.yaml")
    write({"resources": ["../base"], "secretGenerator": secrets}, name="prod/kustomization.yaml")
    before = set(Path().rglob("*"))
    *files, keys = dry_run("prod")["obstacles"]
    names = {obstacle["problem"].split()[0] for obstacle in files}
    assert names == {"prod/.env", "prod/tls/db.pem", "base/app.ini"}
    assert keys["problem"].endswith("deployment/web: user")
    assert set(Path().rglob("*")) == before


@pytest.mark.parametrize("generators", [7, [7], [{"name": "db", "envs": [".env"]}]])
@pytest.mark.slow
@pytest.mark.tool("kubectl")
def test_a_kustomization_that_includes_itself_keeps_the_error_of_kubectl(dry_run, generators):
    write({"resources": ["."], "secretGenerator": generators}, name="prod/kustomization.yaml")
    assert "` fails: " in dry_run("prod")["obstacles"][-1]["problem"]


@pytest.mark.parametrize("is_installed", [False, True])
def test_a_missing_secrets_store_driver_gets_a_stand_in(dry_run, is_installed):
    name = "secrets-store.csi.k8s.io"
    drivers = [named("storage.k8s.io/v1", "CSIDriver", name, spec={})] if is_installed else []
    setup = dry_run(write(SERVICE, mounting(csi={"driver": name}), *drivers))
    assert setup["obstacles"] == []
    assert [supply["name"] for supply in setup["supplied"]] == ([] if is_installed else [name])


@pytest.mark.parametrize(("rights", "skipped"), [(administrator(), []), (operator("*"), ["Store"])])
def test_a_resource_is_kept_if_an_operator_may_create_its_crd(dry_run, rights, skipped):
    store = named("example.com/v1", "Store")
    setup = dry_run(write(deployment(), SERVICE, MONITOR, store, *rights))
    assert [obj["kind"] for obj in setup["skipped"]] == ["ServiceMonitor", *skipped]
