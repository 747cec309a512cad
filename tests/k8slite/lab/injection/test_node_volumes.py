"""Which `hostPath` volumes the lab may touch, and which files a run has left on its nodes."""

import attrs
import pytest

from k8slite.api.kinds import PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.lab.injection.processes.pods.volumes import find_volumes
from k8slite.lab.objects.older_volumes import VolumeUsers
from k8slite.lab.targets.pods import Pods
from k8slite.lab.worlds.processes.node_disks import files_on_nodes
from tests.k8slite.client.fake_api import FakeApi

SPEC = ClusterSpec(runtime="oci", proxy="iptables", isolated_nodes=True, mount="/usr:/srv/mine")


def layout_of(directory, spec=SPEC):
    layout = Layout(directory)
    layout.write(spec, Place(port=6443, slot=1, first_port=20000))
    (layout.node("node-1") / "disk/root").mkdir(parents=True)
    return layout


def pod_with(path):
    container = {"name": "c", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    volume = {"name": "v", "hostPath": {"path": path}}
    spec = {"nodeName": "node-1", "containers": [container], "volumes": [volume]}
    metadata = {"name": "p", "namespace": "default", "uid": "1"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


@pytest.mark.parametrize(
    ("path", "erased"),
    [
        ("/data/db", "data/db"),
        ("/to-data/db", "data/db"),
        *((path, None) for path in ("/", "/etc", "/dev", "/run/a", "/var/log/a", "/usr/local/a")),
        ("/srv", None),
        ("/to-mine/db", None),
    ],
)
async def test_faults_erase_only_a_nodes_files_that_are_no_mount_and_no_part_of_it(
    path, erased, tmp_path
):
    layout = layout_of(tmp_path)
    root = layout.node("node-1") / "disk/root"
    (root / "to-data").symlink_to("/data")
    (root / "to-mine").symlink_to("/srv/mine")
    volumes = await find_volumes(None, layout, pod_with(path))
    assert (volumes.on_node, volumes.foreign) == (("v",), ())
    assert [each.directory for each in volumes.node_data] == ([root / erased] if erased else [])


@pytest.mark.parametrize("spec", [SPEC, attrs.evolve(SPEC, isolated_nodes=False, mount="")])
async def test_the_machines_files_are_foreign_to_every_fault(spec, tmp_path):
    volumes = await find_volumes(None, layout_of(tmp_path, spec), pod_with("/srv/mine/db"))
    assert (volumes.foreign, volumes.on_node, volumes.node_data) == (("v",), (), ())


@pytest.mark.parametrize(("path", "foreign"), [("/dev/loop9", 1), ("/link", 1), ("/data", 0)])
async def test_a_local_volume_on_a_device_is_foreign_to_a_power_loss(path, foreign, tmp_path):
    layout = layout_of(tmp_path)
    (layout.node("node-1") / "disk/root/link").symlink_to("/dev/loop9")
    api = FakeApi()
    api.add(PERSISTENT_VOLUMES, {"metadata": {"name": "v"}, "spec": {"local": {"path": path}}})
    claim = {"metadata": {"namespace": "default", "name": "c"}, "spec": {"volumeName": "v"}}
    api.add(PERSISTENT_VOLUME_CLAIMS, claim)
    pod = pod_with("")
    pod["spec"]["volumes"] = [{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]
    volumes = await find_volumes(api, layout, pod)
    assert (len(volumes.foreign), len(volumes.on_node)) == (foreign, 1 - foreign)


def test_a_host_path_in_the_users_cluster_may_have_older_data():
    found = VolumeUsers([], []).older_volumes([Pods()], (), [pod_with("/data")])
    assert found == ["hostPath /data of default/p"]


def test_a_new_or_changed_file_on_a_node_is_noticed(tmp_path):
    layout = layout_of(tmp_path)
    root = layout.node("node-1") / "disk/root"
    (root / "kept").write_text("a")
    (root / "changed").write_text("a")
    before = set(files_on_nodes(SPEC, layout))
    (root / "changed").write_text("ab")
    (root / "new").mkdir()
    new = set(files_on_nodes(SPEC, layout)) - before
    assert {file[:2] for file in new} == {("node-1", "/changed"), ("node-1", "/new")}
