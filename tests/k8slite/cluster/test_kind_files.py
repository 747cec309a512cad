"""Configurations of kind, and the user's kubeconfig."""

import json
import os
import re
import textwrap
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

from k8slite.api.version import VERSION
from k8slite.cluster.identity import user_kubeconfig
from k8slite.cluster.identity.certificates import identities_of
from k8slite.cluster.identity.user_kubeconfig import BadKubeconfig, edit, edited, paths_of
from k8slite.cluster.options.files import read_config
from k8slite.cluster.options.kind.cluster import KUBERNETES
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec
from k8slite.lab.faults.values import Resolved
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.targets import limits_of
from k8slite.lab.targets.resolution import Hit

HEAD = "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n"
ROLE = "node-role.kubernetes.io/control-plane"


@pytest.fixture
def read(tmp_path):
    def read(text, name=""):
        (tmp_path / "kind.yaml").write_text(HEAD + textwrap.dedent(text))
        return read_config(tmp_path / "kind.yaml", name)

    return read


def test_a_single_node_takes_pods(read):
    config = read("")
    (node,) = config.options["nodes"]
    assert (node.name, node.labels, node.taints) == ("kind-control-plane", ((ROLE, ""),), ())
    assert (config.options["control_planes"], config.name, config.notes) == (1, "", ())


def test_nodes_have_kinds_names_and_roles(read):
    roles = "name: a\nnodes: [{role: worker}, {}, {role: control-plane, labels: }, {role: worker}]"
    options = read(roles, "b").options
    names = [node.name for node in options["nodes"]]
    assert names == ["b-worker", "b-control-plane", "b-control-plane2", "b-worker2"]
    assert [len(node.taints) for node in options["nodes"]] == [0, 1, 1, 0]
    assert options["control_planes"] == 2


def test_a_fault_of_a_control_planes_node_names_the_target_that_stops_it(read):
    nodes = tuple(read("nodes: [{role: worker}, {}, {}]").options["nodes"])
    spec = ClusterSpec(control_planes=2, nodes=3, node_settings=nodes)

    def notes(node):
        return limits_of(Resolved(parse_step({"kill": node}), Hit(nodes=(node,))), spec)

    (note,) = notes("kind-control-plane2")
    assert re.search("still runs.* kind-control-plane2,control-plane-2$", note)
    assert notes("kind-worker") == []


def test_each_control_plane_node_serves_its_own_api_server_under_a_certified_name(read):
    nodes = tuple(read("nodes: [{role: worker}, {}, {}]").options["nodes"])
    spec = ClusterSpec(control_planes=2, nodes=3, node_settings=nodes, runtime="oci", proxy="ipvs")
    place = Place(port=6443, slot=1, first_port=20000, bridge="10.89.0.1", subnet="10.89.0.0/24")
    assert spec.api_nodes == {2: 1, 3: 2}
    (server,) = (each for each in identities_of(spec, place) if each.file == "apiserver")
    assert {"kind-control-plane2", place.node_address(3)} <= set(server.names)
    assert "kind-worker" not in server.names


def test_ports_mounts_and_networking(read):
    options = read("""
        networking:
          {apiServerAddress: 0.0.0.0, apiServerPort: 6443, podSubnet: 10.10.0.0/16, ipFamily: dual,
           serviceSubnet: 10.96.0.0/16, kubeProxyMode: nftables}
        nodes:
        - extraMounts: [{hostPath: ./data, containerPath: /data, readOnly: true}]
          extraPortMappings:
          - {containerPort: 30000, hostPort: 8000}
          - {containerPort: 30001, hostPort: 8001}
          - {containerPort: 53, hostPort: 8002, protocol: udp, listenAddress: 0.0.0.0}
          - {containerPort: 80}
          - {containerPort: 6443, hostPort: 7443}
    """).options
    (node,) = options.pop("nodes")
    assert node.publish == "8000-8001:30000-30001,0.0.0.0:8002:53/udp,0:80"
    assert (node.on_machine("/data"), node.mounts[0].read_only) == (os.path.abspath("data"), True)
    assert options == {
        "control_planes": 1,
        "pod_cidr": "10.10.0.0/16",
        "ip_families": "ipv4,ipv6",
        "proxy": "nftables",
        "publish": "0.0.0.0:6443:apiserver,7443:apiserver",
        "cert_sans": "0.0.0.0",
    }


def test_patches_reach_the_nodes_that_they_reach_in_kind(read):
    config = read("""
        featureGates: {MaxUnavailableStatefulSet: true, SidecarContainers: true}
        runtimeConfig: {resource.k8s.io/v1: true}
        kubeadmConfigPatches:
        - "{kind: JoinConfiguration, nodeRegistration: {kubeletExtraArgs: {node-labels: 'j=1'}}}"
        - "{kind: KubeletConfiguration, maxPods: 20}"
        - |
          kind: KubeletConfiguration
          evictionHard: {nodefs.available: 0%, imagefs.available: 0%}
        kubeadmConfigPatchesJSON6902:
        - kind: ClusterConfiguration
          patch: "[{op: add, path: /apiServer/certSANs/-, value: a.b}]"
        containerdConfigPatches:
        - |
          [plugins."io.containerd.grpc.v1.cri".registry.mirrors."docker.io"]
            endpoint = ["https://m.example.com"]
          [plugins."io.containerd.grpc.v1.cri".registry.mirrors."localhost:5001"]
            endpoint = ["http://kind-registry:5000"]
        nodes:
        - image: kindest/node:v1.29.2@sha256:00
          extraMounts: [{hostPath: /mine, containerPath: /on/node}]
          kubeadmConfigPatches:
          - |
            kind: InitConfiguration
            nodeRegistration:
              taints: []
              kubeletExtraArgs: [{name: node-labels, value: "ingress-ready=true, a=b"}]
          - |
            kind: ClusterConfiguration
            apiServer:
              extraArgs: {audit-policy-file: /in/pod/a.yaml, enable-admission-plugins: PodSecurity}
              extraVolumes: [{name: a, hostPath: /on/node, mountPath: /in/pod}]
        - role: worker
          image: kindest/node:v1.36.1
          kubeadmConfigPatches: ["{kind: InitConfiguration, nodeRegistration: {name: x}}"]
    """)
    options = dict(config.options)
    first, worker = options.pop("nodes")
    assert {"ingress-ready": "true", "a": "b"}.items() <= first.all_labels.items()
    assert ("j" in first.all_labels, first.taints) == (False, ())
    assert (worker.name, worker.labels) == ("kind-worker", (("j", "1"),))
    assert first.capacity == worker.capacity == (("pods", "20"),)
    assert first.eviction_hard == worker.eviction_hard == (("nodefs.available", "0%"),)
    assert options == {
        "control_planes": 1,
        "feature_gates": "MaxUnavailableStatefulSet=true",
        "cert_sans": "a.b",
        "audit_policy_file": "/mine/a.yaml",
        "enable_admission_plugins": "PodSecurity",
        "registry_mirrors": "docker.io=https://m.example.com",
    }
    image, no_effect, registry = config.notes
    assert "kindest/node:v1.29.2 is not used" in image
    assert "no effect on kind-worker" in no_effect
    assert "localhost:5001 on this machine directly" in registry
    assert VERSION["gitVersion"].startswith(f"v{KUBERNETES}.")


def patch(text):
    return f"kubeadmConfigPatches: [{json.dumps(text)}]"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("networking: {ipFamily: ipv6}", "networking.ipFamily: not supported"),
        ("networking: {dnsSearch: []}", "networking.dnsSearch: not supported"),
        ("featureGates: {SidecarContainers: false}", "SidecarContainers cannot be disabled"),
        ("featureGates: {AllAlpha: true}", "AllAlpha cannot be enabled"),
        ("runtimeConfig: {api/alpha: 'true'}", "api/alpha cannot be enabled"),
        ("nodes: [{role: worker}]", "nodes: at least one must have the role control-plane"),
        ("nodes: [{extraPortMapping: []}]", "did you mean 'extraPortMappings'?"),
        ("nodes: [{extraPortMappings: [{containerPort: 1, protocol: SCTP}]}]", "protocol: not sup"),
        ("nodes: [{extraMounts: [{hostPath: a, containerPath: /var/lib/etcd}]}]", "/var/lib/etcd"),
        (patch("{kind: ClusterConfiguration, etcd: {external: {caFile: /a}}}"), "external.caFile"),
        (patch("{kind: KubeletConfiguration, clusterDomain: a}"), "it is always cluster.local"),
        (
            patch("{kind: ClusterConfiguration, scheduler: {extraArgs: {config: /a}}}"),
            "the file /a",
        ),
        (patch("{kind: InitConfiguration, skipPhases: [a]}"), "InitConfiguration.skipPhases: not"),
        (patch("{kind: InitConfig}"), "did you mean 'InitConfiguration'?"),
        (patch("a: ["), "kubeadmConfigPatches[0]: "),
        ("containerdConfigPatches: ['[plugins.a]\n\n  b = 1']", "plugins.a.b: nodes do not run"),
        ("containerdConfigPatches: ['[']", "not valid TOML"),
    ],
)
def test_what_cannot_be_honoured_is_refused_by_name_and_line(read, text, words):
    with pytest.raises(InvalidSpec, match=rf"kind\.yaml:3: .*{re.escape(words)}"):
        read(text)


def nested(kind, path, value="1"):
    """A patch of one setting, whose path has dots."""
    for key in reversed(path.split(".")):
        value = {key: value}
    return json.dumps({"kind": f"{kind}Configuration", **value})


def test_settings_that_only_tune_kinds_programs_get_one_note(read):
    tuning = {
        "Cluster": "controllerManager.extraArgs.bind-address scheduler.extraArgs.kube-api-qps "
        "etcd.local.extraArgs.listen-metrics-urls etcd.local.extraArgs.unsafe-no-fsync "
        "etcd.local.dataDir imageRepository kubernetesVersion featureGates.EtcdLearnerMode "
        "controllerManager.extraArgs.concurrent-deployment-syncs dns.imageTag",
        "KubeProxy": "metricsBindAddress iptables.minSyncPeriod clientConnection.qps",
        "Kubelet": "serializeImagePulls registryPullQPS systemReserved.memory kubeAPIBurst "
        "imageGCHighThresholdPercent logging.format",
        "Init": "nodeRegistration.kubeletExtraArgs.kube-reserved timeouts.kubeletHealthCheck",
    }
    paths = [(kind, path) for kind, listed in tuning.items() for path in listed.split()]
    file = {
        "kubeadmConfigPatches": [nested(*each) for each in paths],
        "containerdConfigPatches": [
            'plugins."io.containerd.grpc.v1.cri".containerd.snapshotter=""'
        ],
        "nodes": [{"extraMounts": [{"hostPath": "cache", "containerPath": "/var/lib/containerd"}]}],
    }
    config = read(yaml.safe_dump(file))
    assert config.options == read("").options
    (note,) = config.notes
    assert all(path.rpartition(".")[2] in note for _, path in [*paths, ("", "snapshotter")])


@pytest.mark.parametrize(
    ("kind", "path"),
    [
        ("Cluster", "controllerManager.extraArgs.node-monitor-grace-period"),
        ("Cluster", "controllerManager.extraArgs.horizontal-pod-autoscaler-sync-period"),
        ("Cluster", "apiServer.extraArgs.default-not-ready-toleration-seconds"),
        ("Cluster", "etcd.local.extraArgs.max-request-bytes"),
        ("Kubelet", "cpuManagerPolicy"),
        ("Kubelet", "podPidsLimit"),
        ("KubeProxy", "iptables.masqueradeAll"),
        ("Init", "nodeRegistration.kubeletExtraArgs.allowed-unsafe-sysctls"),
    ],
)
def test_settings_that_a_test_can_depend_on_are_refused(read, kind, path):
    with pytest.raises(InvalidSpec, match=f"{path}: not supported"):
        read(patch(nested(kind, path)))


def test_all_refusals_come_at_once_and_once_each_in_the_order_of_the_file(read):
    with pytest.raises(InvalidSpec) as caught:
        read("""\
            kubeadmConfigPatches: ["{kind: KubeletConfiguration, podPidsLimit: 1, cpuCFSQuota: no}"]
            networking: {ipFamily: ipv6, dnsSearch: [], podSubnets: a}
            featureGates: {Warp: true, Beam: true}
            containerdConfigPatches: ["a = 1\\nb = 2"]
            nodes:
            - extraPortMappings: [{containerPort: many}]
            - extraMounts:
              - {hostPath: a, containerPath: /etc/cni}
              - {hostPath: a, containerPath: /opt/cni}
        """)
    lines = re.findall(r"kind\.yaml:(\d+): ", str(caught.value))
    assert list(map(int, lines)) == [3, 3, 4, 4, 4, 5, 5, 6, 6, 8, 10, 11], caught.value


# --- the user's kubeconfig -----------------------------------------------------------------------

MINE = """\
# My clusters, ü.
apiVersion: v1
clusters:
  # at work
  - cluster:
      server: 'https://work'   # VPN
    name: work

# and who I am there
users:
- name: work
  user:
    token: |
      abc
contexts:
- {name: work, context: {cluster: work, user: work}}
current-context: ""  # none
kind: Config
unknown: {a: 1.10}
"""


def source(name):
    return {key: [{"name": name, key[:-1]: {"a": name}}] for key in user_kubeconfig.SECTIONS}


@pytest.mark.parametrize("text", [MINE, MINE.replace("\n", "\r\n"), "\ufeff" + MINE])
def test_a_context_comes_and_goes_without_a_trace(text):
    added = edited(text, "kind-a", source("kind-a"))
    assert yaml.safe_load(added)["current-context"] == "kind-a"
    assert edited(added, "kind-a", source("kind-a")) == added
    both = edited(added, "kind-b", source("kind-b"))
    assert yaml.safe_load(edited(both, "kind-a", None))["current-context"] == "kind-b"
    assert edited(edited(both, "kind-a", None), "kind-b", None) == text


@pytest.mark.parametrize(
    "text",
    [
        "",
        "# only a comment",
        "{}",
        "clusters: null\nusers: []  # none\ncontexts:\ncurrent-context:\npreferences: {}",
        "users: [{name: work}]\n",
        "x: &all\n- name: work\nusers: *all\nclusters: *all\n",
        json.dumps(yaml.safe_load(MINE)),
    ],
)
def test_any_layout_keeps_its_values(text):
    before = yaml.safe_load(text) or {}
    added = edited(text, "kind-a", source("kind-a"))
    after, removed = yaml.safe_load(added), yaml.safe_load(edited(added, "kind-a", None))
    for key in user_kubeconfig.SECTIONS:
        assert after[key] == [*(before.get(key) or ()), *source("kind-a")[key]]
        assert removed[key] == (before.get(key) or [])
    assert all(removed[key] == value for key, value in before.items() if value)
    assert re.findall("#.*", added) == re.findall("#.*", text)
    assert added.startswith("{") == text.startswith('{"')


def test_concurrent_writers_lose_nothing_keep_links_and_make_the_file_private(tmp_path):
    (real := tmp_path / "real").write_text(MINE)
    real.chmod(0o640)
    (link := tmp_path / "config").symlink_to(real)
    names = [f"kind-{number}" for number in range(12)]
    with ThreadPoolExecutor(12) as pool:
        list(pool.map(lambda name: edit(link, name, source(name)), names))
        assert {each["name"] for each in yaml.safe_load(real.read_text())["users"]} > set(names)
        list(pool.map(lambda name: edit(link, name, None), names))
    assert (real.read_text(), real.stat().st_mode & 0o777) == (MINE, 0o600)
    assert (link.is_symlink(), sorted(os.listdir(tmp_path))) == (True, ["config", "real"])


def test_a_locked_or_foreign_file_is_left_alone(tmp_path, monkeypatch):
    monkeypatch.setattr(user_kubeconfig, "LOCK_SECONDS", 0)
    (path := tmp_path / "config").write_text("kind: Pod\n")
    with pytest.raises(BadKubeconfig, match="it is not a kubeconfig"):
        edit(path, "kind-a", source("kind-a"))
    (tmp_path / "config.lock").touch()
    with pytest.raises(BadKubeconfig, match=r"it is locked.*config\.lock"):
        edit(path, "kind-a", source("kind-a"))
    assert (path.read_text(), (tmp_path / "config.lock").exists()) == ("kind: Pod\n", True)


def test_new_entries_go_to_the_first_file_that_exists_or_else_the_last(tmp_path):
    listed = {"KUBECONFIG": f"{tmp_path}/a::{tmp_path}/b:{tmp_path}/c"}
    assert paths_of("", listed)[0] == tmp_path / "c"
    (tmp_path / "b").touch()
    assert [path.name for path in paths_of("", listed)] == ["b", "a", "c"]
    assert paths_of("x", listed) == [Path("x")]


@pytest.mark.parametrize(
    ("kind", "path", "value", "expected"),
    [
        ("Cluster", "scheduler.extraArgs.bind-address", "0.0.0.0", True),
        ("Cluster", "scheduler.extraArgs.bind-address", "127.0.0.1", False),
        ("Cluster", "scheduler.extraArgs.bind-address", "::1", False),
        ("Cluster", "controllerManager.extraArgs", [{"name": "bind-address", "value": "::"}], True),
        ("Cluster", "etcd.local.extraArgs.listen-metrics-urls", "http://localhost:2381", False),
        ("Cluster", "etcd.local.extraArgs.listen-metrics-urls", "http://[::1]:1,http://:2", True),
        ("KubeProxy", "metricsBindAddress", "0.0.0.0", True),
        ("KubeProxy", "metricsBindAddress", "[::]:10249", True),
        ("KubeProxy", "metricsBindAddress", "127.0.0.1:10249", False),
    ],
)
def test_patches_that_expose_metrics_turn_them_on(read, kind, path, value, expected):
    config = read(yaml.safe_dump({"kubeadmConfigPatches": [nested(kind, path, value)]}))
    assert config.options.get("metrics", False) == expected
