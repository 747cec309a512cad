"""A node's host: how paths are resolved, and what stays off the machine."""

import os
import subprocess
from pathlib import Path

import pytest

from k8slite.api.helpers.host_paths import machine_warning, writable_host_paths
from k8slite.cluster.nodes.hosts import isolated_host_of
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.cleanup import cleanup, leftovers
from k8slite.kubelet.host.files import disk_of, resolve_in
from k8slite.kubelet.host.isolated import IsolatedHost
from k8slite.kubelet.host.shared import SharedHost


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/a/../../../etc", "etc"),
        ("/absolute/passwd", "etc/passwd"),
        ("/a/upwards/passwd", "etc/passwd"),
        ("//absolute/../missing/./file", "missing/file"),
    ],
)
def test_no_path_or_link_leads_out_of_a_root(tmp_path, path, expected):
    (tmp_path / "a").mkdir()
    (tmp_path / "absolute").symlink_to("/etc")
    (tmp_path / "a/upwards").symlink_to("../../../../../../etc")
    assert resolve_in(tmp_path, path) == tmp_path / expected


def test_a_loop_of_links_is_an_error(tmp_path):
    (tmp_path / "loop").symlink_to("/loop")
    with pytest.raises(OSError, match="Too many levels"):
        resolve_in(tmp_path, "/loop/file")


def test_a_shared_host_keeps_only_cni_directories_off_the_machine(tmp_path):
    host = SharedHost(tmp_path)
    for path in ("/etc/cni/net.d", "//opt/./cni/bin/", "/var/lib/../lib/cni"):
        found = Path(host.resolve(path))
        assert found.is_relative_to(disk_of(tmp_path))
        assert found.is_dir()
    for path in ("/etc", "/etc/cnidaria", "/etc/cni/../hosts", "/data"):
        assert host.resolve(path) == path


def test_a_shared_host_keeps_its_boot_id_until_it_is_shut_down(tmp_path):
    first = SharedHost(tmp_path).boot_id()
    assert SharedHost(tmp_path).boot_id() == first
    cleanup(tmp_path)
    assert SharedHost(tmp_path).boot_id() != first


def test_only_system_directories_of_the_machine_get_a_warning():
    for path in ("/", "/etc", "/run/flannel", "/var/lib/calico/", "/home", "/tmp/../usr/local"):
        assert "--isolated-nodes" in machine_warning(path)
    for path in ("/data", "/home/me/src", "/tmp/x", "/etc/cni", "/var/log/pods", "/various"):
        assert not machine_warning(path)


def test_a_volume_is_writable_if_any_container_mounts_it_so():
    volumes = [{"name": name, "hostPath": {"path": f"/{name}"}} for name in "abc"]
    reader = {"volumeMounts": [{"name": name, "readOnly": True} for name in "ab"]}
    writer = {"volumeMounts": [{"name": "b"}]}
    spec = {"volumes": volumes, "containers": [reader], "initContainers": [writer]}
    assert list(writable_host_paths(spec)) == [("b", "/b")]


@pytest.mark.root
@pytest.mark.machine
@pytest.mark.slow
@pytest.mark.tool("nsenter")
def test_an_isolated_host_keeps_its_disk_over_a_reboot_and_leaves_the_machine_alone(tmp_path):
    root, mapped = tmp_path / "node, one:", tmp_path / "mapped"
    mapped.mkdir()
    (mapped / "file").write_text("mine\n")
    host = IsolatedHost(root, "one", [("/mnt/given", str(mapped), True)])
    name = f"k8slite-test-{os.getpid()}"

    def run(script):
        command = [*host.command("sh"), "-c", script]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout.split()

    identity = "cat /etc/machine-id /proc/sys/kernel/random/boot_id /proc/sys/kernel/hostname"
    places = f"/{name} /etc/{name} /usr/local/bin/{name} /run/{name}"
    try:
        host.boot()
        first = run(identity)
        assert first == [host.machine_id(), host.boot_id(), "one"]
        assert run(f"touch {places} && ls -d {places}") == sorted(places.split())
        assert not any(map(os.path.exists, places.split()))
        assert run("rm /mnt/given/file; cat /mnt/given/file") == ["mine"]
        assert run(f"ls -d {tmp_path} /proc/{os.getpid()}/task") == []
        cleanup(root)
        assert (host.is_running(), leftovers(root)) == (False, [])
        host.boot()
        machine_id, boot_id, _ = run(identity)
        assert (machine_id, boot_id != first[1]) == (first[0], True)
        assert run(f"ls -d {places}") == sorted(places.split()[:3])
    finally:
        cleanup(root, delete=True)
    assert (leftovers(root), root.exists()) == ([], False)
    assert (mapped / "file").exists()


@pytest.mark.root
@pytest.mark.machine
@pytest.mark.slow
@pytest.mark.parametrize("mounted", ["home", "/"])
def test_a_mount_that_contains_a_cluster_keeps_none_of_its_nodes_from_being_deleted(
    mounted, tmp_path
):
    layout = Layout(tmp_path / "home/cluster")
    layout.claim("a")
    mount = f"{tmp_path / mounted}:/mnt/all"
    spec = ClusterSpec(runtime="oci", proxy="iptables", isolated_nodes=True, mount=mount)
    layout.write(spec, Place(port=6443, slot=1, first_port=20000))
    first, second = (isolated_host_of(spec, layout, number) for number in (1, 2))
    try:
        second.boot()
        first.boot()
        cleanup(second.root, delete=True)
        assert (second.root.exists(), leftovers(second.root)) == (False, [])
        inner = layout.config.relative_to(tmp_path / mounted)
        assert os.path.isfile(first.resolve(f"/mnt/all/{inner}"))
    finally:
        for host in (first, second):
            cleanup(host.root, delete=True)


@pytest.mark.root
@pytest.mark.machine
def test_deleting_a_node_spares_the_files_of_a_mount_that_another_hides(tmp_path):
    root, precious = tmp_path / "node", tmp_path / "precious"
    for directory in (root / "runtime/outer/inner", precious):
        directory.mkdir(parents=True)
    (precious / "file").touch()
    try:
        subprocess.run(["mount", "--bind", precious, root / "runtime/outer/inner"], check=True)
        subprocess.run(["mount", "-t", "tmpfs", "none", root / "runtime/outer"], check=True)
    finally:
        cleanup(root, delete=True)
    assert (root.exists(), (precious / "file").exists()) == (False, True)


def test_a_shared_hosts_mounts_do_not_hide_the_kubelets_directories(tmp_path):
    host = SharedHost(tmp_path, [("/var/lib/kubelet", "/mine", False)])
    assert host.resolve("/var/lib/kubelet/pods/a") == f"{tmp_path}/pods/a"
    assert host.resolve("/var/lib/kubelet/seccomp/a.json") == "/mine/seccomp/a.json"


@pytest.mark.root
@pytest.mark.machine
@pytest.mark.slow
def test_a_users_mount_shows_its_own_files_and_the_kubelets_directories(tmp_path):
    root, mine = tmp_path / "node", tmp_path / "mine"
    (mine / "lib/kubelet/seccomp").mkdir(parents=True)
    (mine / "lib/kubelet/seccomp/profile").touch()
    host = IsolatedHost(root, "one", [("/var", str(mine), False)])
    try:
        host.boot()
        for kept in ("pods/a", "plugins_registry/a", "logs/a", "var-log/containers/a"):
            (root / kept).touch()
        paths = "lib/kubelet/pods/a lib/kubelet/plugins_registry/a log/pods/a log/containers/a"
        for path in (*paths.split(), "lib/kubelet/seccomp/profile"):
            assert host.seen_from_machine(f"/var/{path}").exists(), path
    finally:
        cleanup(root, delete=True)
    assert [path.name for path in mine.rglob("*") if path.is_file()] == ["profile"]
