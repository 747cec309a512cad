"""The data on a node's disk is the user's: backups have it, and a node's removal keeps it."""

import io
import json
import os
import shutil
import tarfile

import attrs
import pytest

from k8slite.cluster.backup import archive, node_disks
from k8slite.cluster.backup.relocation import Site, relocate, volumes_on_devices, volumes_on_nodes
from k8slite.cluster.backup.restoring import unpack_trees
from k8slite.cluster.changes.node_data import keep_data
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.trash import Trash
from k8slite.kubelet.host import install
from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_isolated_nodes import real
from tests.ordinary import as_user, make_home
from tests.waiting import eventually

SPEC = ClusterSpec(nodes=2, runtime="oci", proxy="iptables", isolated_nodes=True)
OF_THE_USER = (
    "disk/root/mnt/ledger/rows",
    "disk/root/var/lib/csi-data/handle/rows",
    "disk/upper/usr/local/ledger/rows",
    "var-log/ledger/rows",
    "plugins/driver/state",
)
OF_THE_NODE = (
    "disk/root/etc/cni/net.d/old-addresses",
    "disk/root/opt/cni/bin/plugin",
    "disk/root/var/lib/cni/leases",
    "plugins/kubernetes.io/csi/staged",
    "pods/uid/volumes/secret",
)


def new_cluster(root):
    layout = Layout(root)
    layout.claim("a")
    return layout


@pytest.fixture
def layout(tmp_path, monkeypatch):
    monkeypatch.setattr(install, "COPIED", ())  # the machine's certificates take a while
    made = new_cluster(tmp_path / "original")
    node_disks.prepare(made, SPEC)
    write(made.node("node-2"), *OF_THE_NODE)
    return made


def write(directory, *names):
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(name)


def volume(claim, path, source="hostPath", node=""):
    spec = {source: {"path": path}, "claimRef": {"namespace": "shop", "name": claim}}
    if node:
        rule = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}}
    return {"spec": spec}


def restored(tmp_path, add):
    file = io.BytesIO()
    with archive.open_writer(file) as writer:
        writer.add_file(archive.MANIFEST, b"")
        add(writer)
    copy = new_cluster(tmp_path / "copy")
    unpack_trees(file, SPEC, copy, owners=False)
    return copy


def test_a_backup_has_what_pods_stored_but_not_the_nodes_own_files(layout, tmp_path):
    old = layout.node("node-2")
    write(old, *OF_THE_USER, "disk/root/etc/ledger/rows")
    write(tmp_path, "machine/private")
    (old / "disk/root/srv").rmdir()
    (old / "disk/root/srv").symlink_to(tmp_path / "machine")
    copy = restored(tmp_path, lambda writer: node_disks.pack(writer, layout, SPEC))
    new = copy.node("node-2")
    install.install(new / "disk/root", "node-2")  # as its boot does
    for name in (*OF_THE_USER, "disk/root/etc/ledger/rows"):
        assert (new / name).read_text() == name
        assert not (copy.node("node-1") / name).exists()
    assert [name for name in OF_THE_NODE if (new / name).exists()] == []
    assert (new / "disk/root/srv").readlink() == tmp_path / "machine"
    ids = {(node / "disk/root/etc/machine-id").read_text() for node in (old, new)}
    assert len(ids) == 2


def test_a_restore_ignores_entries_for_the_kubelets_state(layout, tmp_path):
    def add(writer):
        for name in ("nodes", "nodes/node-1", "nodes/node-1/runtime", "nodes/node-9"):
            entry = tarfile.TarInfo(name)
            entry.type, entry.mode = tarfile.DIRTYPE, 0o700
            writer.add(entry)
        writer.add_file("nodes/node-1/runtime/init.json", b"{}")

    copy = restored(tmp_path, add)
    assert sorted(os.listdir(copy.nodes)) == ["node-1", "node-2"]
    assert os.listdir(copy.node("node-1")) == ["disk"]


def test_a_backup_knows_the_volumes_whose_data_is_on_a_device():
    specs = {
        "directory": {"local": {"path": "/data"}},
        "formatted": {"local": {"path": "/dev/loop9"}},
        "shared": {"local": {"path": "/disk"}},
        "raw": {"local": {"path": "/mnt/link"}, "volumeMode": "Block"},
        "provisioned": {"hostPath": {"path": "/old/volumes/pvc-1"}},
    }
    objects = {("persistentvolumes", name): {"spec": spec} for name, spec in specs.items()}
    found = volumes_on_devices(objects, attrs.evolve(SPEC, mount="/dev/loop8:/disk"))
    assert found == ["formatted", "shared", "raw"]


def test_only_paths_on_a_nodes_disk_count_as_its_volumes_and_stay_as_they_are():
    paths = {"ours": "/old/volumes/pvc-1", "mounted": "/shared/x", "local": "/old/beside"}
    objects = {("persistentvolumes", name): volume(name, path) for name, path in paths.items()}
    place = Place(port=6443, slot=1, first_port=20000)
    old = Site(attrs.evolve(SPEC, mount="/shared"), place, "/old")
    assert volumes_on_nodes(objects, old) == ["local"]
    moved = relocate(objects, old, attrs.evolve(old, directory="/new")).values()
    found = [each["spec"]["hostPath"]["path"] for each in moved]
    assert found == ["/new/volumes/pvc-1", "/shared/x", "/old/beside"]


def kept(layout, *volumes):
    """Remove node-2's data, and list the files of each volume in the trash."""
    keep_data(layout, "node-2", lambda: volumes)
    entries, problems = Trash(layout).entries()
    assert not problems
    return {
        str(each.origin): {path.read_text() for path in each.files.rglob("rows")}
        for entry in entries
        for each in entry.volumes
    }


def test_a_removed_nodes_claims_and_other_data_go_to_the_trash(layout):
    write(layout.node("node-2"), *OF_THE_USER)
    (layout.node("node-2") / "disk/root/linked").symlink_to("/mnt")
    assert kept(
        layout,
        volume("elsewhere", "/mnt/ledger", "local", node="node-1"),
        volume("here", "/linked/ledger/", "local", node="node-2"),
        volume("programs", "/usr/local/ledger"),
        volume("logs", "/var/log/ledger"),
        volume("whole", "/"),
        volume("unused", "/mnt/unused"),
    ) == {
        "claim shop/here on node-2": {"disk/root/mnt/ledger/rows"},
        "claim shop/programs on node-2": {"disk/upper/usr/local/ledger/rows"},
        "claim shop/logs on node-2": {"var-log/ledger/rows"},
        "disk node-2": {"disk/root/var/lib/csi-data/handle/rows"},
        "disk node-2-plugins": set(),
    }


def test_the_data_is_kept_even_if_the_api_does_not_name_its_claims(layout):
    write(layout.node("node-2"), OF_THE_USER[0])
    assert kept(layout) == {"disk node-2": {OF_THE_USER[0]}}


def test_a_node_without_data_leaves_no_trash(layout):
    assert kept(layout, volume("unused", "/mnt")) == {}


@real
@pytest.mark.parametrize("is_rootless", [False, True])
def test_a_local_volume_survives_a_backup_and_the_removal_of_its_node(is_rootless):
    home, prefix = make_home(), as_user() if is_rootless else ()
    try:
        with (
            cluster(home / "all", "own", prefix) as own,
            cluster(home / "all", "copy", prefix) as copy,
        ):
            own.must("up", "--detach", "--fast", "--control-planes", "1", "--nodes", "3")
            bind_claim(own)
            assert shell(own, "write", "node-2", "ledger", "echo row > /data/file; echo ok") == "ok"
            own.must("backup", str(home / "backup"), "--volumes")

            said = own.must("scale", "--nodes", "1")
            (entry,) = json.loads(own.must("trash", "list", "-o", "json"))
            assert [each["name"] for each in entry["volumes"]] == ["claim default/ledger on node-2"]
            assert f"k8slite trash restore {entry['id']} --name own" in said
            claim = f"ledger-{entry['id']}"
            assert f"as claim default/{claim}" in own.must("trash", "restore", entry["id"])
            assert shell(own, "moved", "node-1", claim, "cat /data/file") == "row"
            own.must("scale", "--nodes", "2")
            assert "in place" in own.must("trash", "restore", entry["id"])
            assert shell(own, "back", "node-2", "ledger", "cat /data/file") == "row"
            own.must("down")

            copy.must("restore", str(home / "backup"))
            assert shell(copy, "copied", "node-2", "ledger", "cat /data/file") == "row"
    finally:
        shutil.rmtree(home)


def bind_claim(made):
    common = {"storageClassName": "manual", "accessModes": ["ReadWriteOnce"]}
    source = {"path": "/data/shop/ledger", "type": "DirectoryOrCreate"}
    spec = common | {"capacity": {"storage": "1Gi"}, "hostPath": source}
    made.get("/api/v1/persistentvolumes", {"metadata": {"name": "ledger"}, "spec": spec})
    spec = common | {"resources": {"requests": {"storage": "1Gi"}}}
    claims = "/api/v1/namespaces/default/persistentvolumeclaims"
    made.get(claims, {"metadata": {"name": "ledger"}, "spec": spec})


def shell(made, name, node, claim, script):
    """Run a script in a pod that has the claim at /data, and return its output."""
    pods = "/api/v1/namespaces/default/pods"
    container = {"name": "main", "image": "busybox"}
    container["command"] = ["sh", "-c", f"({script}) > /dev/termination-log 2>&1"]
    container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    spec = {"nodeSelector": {"kubernetes.io/hostname": node}, "restartPolicy": "Never"}
    spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]
    made.get(pods, {"metadata": {"name": name}, "spec": spec | {"containers": [container]}})

    def ended():
        status = made.get(f"{pods}/{name}")["status"]
        return status["phase"] in ("Succeeded", "Failed") and status["containerStatuses"][0]

    return eventually(ended, explain=made.logs)["state"]["terminated"]["message"].strip()
