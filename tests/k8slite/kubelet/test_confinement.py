"""What an isolated node takes from its containers' bundles, and its copies of kernel settings."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from k8slite.kubelet.containers.kernel_settings import (
    keep_settings_in_sync,
    likely_writer,
    message_for,
)
from k8slite.kubelet.host.kernel_settings import (
    Change,
    as_kernel_shows,
    find_covers,
    make_copies,
    sync_copies,
)
from k8slite.kubelet.runtime.confinement import devices
from k8slite.kubelet.runtime.confinement.bundle import confine, covers_of
from k8slite.kubelet.runtime.confinement.devices import access_to, allow_list
from k8slite.kubelet.runtime.confinement.node import Node
from k8slite.kubelet.runtime.interface import (
    ContainerConfig,
    ContainerState,
    ContainerStatus,
    Device,
    Identity,
    Mount,
    Security,
)
from k8slite.kubelet.runtime.local.oci.bundle import make_bundle
from k8slite.kubelet.runtime.shim.covers import COPY, READ_ONLY, REAL, Cover
from k8slite.kubelet.runtime.shim.kernel import Failure

NODE = Node(pid=4242, dev="/dev", proc="/proc", shared=[], copies="/copies", covers=find_covers())
PRIVILEGED = Security(privileged=True)
DISK = {"path": "/dev/data", "type": "b", "major": 8, "minor": 0}
LOOP = {"path": "/dev/data", "type": "b", "major": 7, "minor": 300}
WATCHDOG = {"path": "/dev/dog", "type": "c", "major": 10, "minor": 130}
TERMINALS = {"path": "/dev/ptmx", "type": "c", "major": 5, "minor": 2}


def bundle_of(security, *, nodes=(), mounts=(), seccomp=None):
    granted = tuple(Device("", node["path"]) for node in nodes)
    return make_bundle(
        ContainerConfig("main", "", security=security, devices=granted, mounts=mounts),
        argv=("true",),
        env={},
        cwd="/",
        identity=Identity(0, 0),
        namespaces_pid=os.getpid(),
        host_pid=False,
        cgroup="pod",
        oom_score_adj_min=0,
        nodes=nodes,
        seccomp=seccomp,
    )


@pytest.mark.parametrize(
    "security",
    [
        PRIVILEGED,
        Security(add_capabilities=("ALL",)),
        Security(add_capabilities=("SYS_TIME", "SYS_MODULE", "SYS_RAWIO", "NET_ADMIN")),
    ],
)
def test_no_container_may_set_the_clock_or_load_modules(security):
    sets = confine(bundle_of(security), NODE)["process"]["capabilities"]
    assert "CAP_NET_ADMIN" in sets["bounding"]
    held = {name for each in sets.values() for name in each}
    assert not held & {"CAP_SYS_TIME", "CAP_SYS_MODULE", "CAP_SYS_RAWIO"}


def test_a_privileged_container_may_open_loop_devices_but_no_disk_or_watchdog():
    linux = confine(bundle_of(PRIVILEGED), NODE)["linux"]
    first, *allowed = linux["resources"]["devices"]
    assert first == {"allow": False, "access": "rwm"}
    found = [access_to(device, allowed) for device in (LOOP, DISK, WATCHDOG)]
    assert found == [set("rwm"), set(), set()]
    assert {each["major"] for each in linux["devices"] if each["type"] == "b"} <= {7}


@pytest.mark.parametrize("security", [PRIVILEGED, Security()])
def test_no_volume_or_device_plugin_hands_out_an_unshared_disk_or_watchdog(security):
    for device in (DISK, WATCHDOG):
        with pytest.raises(Failure, match=f"{device['path']} .* share it with --mount"):
            confine(bundle_of(security, nodes=[device]), NODE)
    for device in (LOOP, TERMINALS):
        linux = confine(bundle_of(security, nodes=[device]), NODE)["linux"]
        assert device in linux["devices"]
        assert access_to(device, linux["resources"]["devices"][1:]) == set("rwm")


def test_a_disk_that_is_shared_read_only_stays_so_as_a_volume(monkeypatch):
    monkeypatch.setattr(devices, "devices_below", lambda path: [DISK] if path == "/dev/x" else [])
    node = NODE._replace(shared=[("/dev/x", True)])
    for security in (PRIVILEGED, Security()):
        linux = confine(bundle_of(security, nodes=[DISK]), node)["linux"]
        assert access_to(DISK, linux["resources"]["devices"][1:]) == set("rm")


def test_a_shared_device_is_allowed_as_the_user_shared_it(tmp_path):
    (tmp_path / "link").symlink_to("/dev/ptmx")
    assert access_to(TERMINALS, allow_list([])) == set()
    assert access_to(TERMINALS, allow_list([(str(tmp_path), False)])) == set()
    assert access_to(TERMINALS, allow_list([(str(tmp_path / "link"), False)])) == set("rwm")
    assert access_to(TERMINALS, allow_list([("/dev/ptmx", True)])) == set("rm")
    assert access_to(DISK, allow_list([("/dev", False)])) == set("rwm")


def test_kexec_and_swap_are_denied_under_any_seccomp_profile():
    def actions(profile, security=PRIVILEGED):
        found = confine(bundle_of(security, seccomp=profile), NODE)["linux"]["seccomp"]
        rules = {name: rule["action"] for rule in found["syscalls"] for name in rule["names"]}
        calls = ("kexec_load", "swapoff", "read")
        return [rules.get(name, found["defaultAction"]).split("_")[-1] for name in calls]

    allowed = {"names": ["read", "kexec_load", "swapoff"], "action": "SCMP_ACT_ALLOW"}
    assert actions(None) == ["ERRNO", "ERRNO", "ALLOW"]
    for default in ("SCMP_ACT_ERRNO", "SCMP_ACT_ALLOW"):
        assert actions({"defaultAction": default, "syscalls": [allowed]}) == actions(None)
    assert "seccomp" not in confine(bundle_of(Security()), NODE)["linux"]


def test_the_machines_namespaces_are_replaced_by_the_nodes():
    bundle = bundle_of(PRIVILEGED)
    bundle["linux"]["namespaces"] = [{"type": "ipc", "path": f"/proc/{os.getpid()}/ns/ipc"}]
    paths = [each.get("path") for each in confine(bundle, NODE)["linux"]["namespaces"]]
    assert paths[:3] == [f"/proc/4242/ns/{kind}" for kind in ("ipc", "pid", "uts")]
    bundle["linux"]["namespaces"] = own = [{"type": "ipc"}, {"type": "uts"}]
    assert confine(bundle, NODE)["linux"]["namespaces"][:2] == own


def kind_at(path, covers=NODE.covers):
    above = [cover for cover in covers if Path(path).is_relative_to(cover.path)]
    return max(above).kind if above else REAL


@pytest.mark.parametrize(
    ("path", "kind"),
    [
        ("/proc/sys/vm/max_map_count", COPY),
        ("/proc/sys/kernel/core_pattern", COPY),
        ("/proc/sys/kernel/shmmax", REAL),
        ("/proc/sys/net/ipv4/ip_forward", REAL),
        ("/proc/sys/kernel/random/uuid", READ_ONLY),
        ("/proc/sys/of-a-later-module/setting", READ_ONLY),
        ("/proc/irq/default_smp_affinity", READ_ONLY),
        ("/sys/devices/system/cpu/cpu0/online", READ_ONLY),
        ("/sys/devices/virtual/net/eth0/mtu", REAL),
        ("/sys/fs/bpf/map", REAL),
    ],
)
def test_only_namespaced_settings_stay_writable(path, kind):
    assert kind_at(path) == kind


def test_all_containers_see_the_copies_and_no_cover_hides_a_volume():
    ordinary = covers_of(bundle_of(Security()), NODE)
    assert (ordinary["is_open"], kind_at("/proc/sys/vm", ordinary["covers"])) == (False, COPY)
    assert covers_of(bundle_of(Security(add_capabilities=("SYS_ADMIN",))), NODE)["is_open"]
    mounting = covers_of(bundle_of(PRIVILEGED, mounts=(Mount("/x", "/sys/module"),)), NODE)
    kinds = [kind_at(path, mounting["covers"]) for path in ("/sys/module", "/sys/kernel")]
    assert kinds == [REAL, READ_ONLY]


def test_a_written_setting_is_reported_once_and_the_last_writer_wins(tmp_path):
    machine, copies = tmp_path / "machine/count", tmp_path / "copies"
    machine.parent.mkdir()
    machine.write_text("1\n")
    make_copies(copies, [Cover(str(machine.parent), COPY)])
    copy = Path(f"{copies}{machine}")
    assert (copy.read_text(), sync_copies(copies)) == ("1\n", [])
    copy.write_text("200")
    (change,) = sync_copies(copies)
    assert (change.value, change.on_machine, machine.read_text()) == ("200", "1", "1\n")
    assert (sync_copies(copies), copy.read_text()) == ([], "200\n")
    machine.write_text("3\n")
    assert (sync_copies(copies), copy.read_text()) == ([], "3\n")
    copy.write_text("3")
    assert sync_copies(copies) == []


@pytest.mark.parametrize("kind", ["containers", "initContainers"])
async def test_settings_are_compared_more_often_while_a_pod_is_privileged(kind, autojump_clock):
    times = []
    pods = [{"spec": {"containers": [{"name": "app"}]}}]
    host = SimpleNamespace(sync_with_machine=lambda: times.append(trio.current_time()) or [])
    context = SimpleNamespace(pods=lambda: pods, config=SimpleNamespace(host=host, node_name="n"))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_settings_in_sync, context)
        await trio.sleep_until(61)
        pods.append({"spec": {kind: [{"name": "tune", "securityContext": {"privileged": True}}]}})
        await trio.sleep_until(71)
        pods.pop()
        await trio.sleep_until(91)
        nursery.cancel_scope.cancel()
    assert times == [30, 60, 65, 70, 90]


def test_a_written_value_is_shown_as_the_kernel_would():
    assert as_kernel_shows("never\n", "[always] madvise never\n") == "always madvise [never]\n"
    assert as_kernel_shows("1 2  3", "4\t4\t1\n") == "1\t2\t3\n"


def test_the_event_has_the_command_for_the_machine():
    sysctl = Change("/proc/sys/kernel/core_pattern", "|/bin/dump %p", "core", 0)
    assert message_for(sysctl, "node-1").endswith("sysctl -w 'kernel.core_pattern=|/bin/dump %p'")
    file = Change("/sys/kernel/mm/ksm/run", "1", "0", 0)
    assert message_for(file, "node-1").endswith("echo 1 | sudo tee /sys/kernel/mm/ksm/run")


def test_a_change_is_attributed_to_the_newest_privileged_container_that_ran_then():
    runs = {"agent": (1, 0, True), "tune": (5, 7, True), "app": (6, 0, False)}
    pods, statuses = [], []
    for name, (began, ended, privileged) in runs.items():
        main = {"name": "main", "securityContext": {"privileged": privileged}}
        pods.append({"metadata": {"uid": name}, "spec": {"containers": [main]}})
        state = ContainerState.EXITED if ended else ContainerState.RUNNING
        statuses.append(
            ContainerStatus("", "", name, "main", 0, state, "", "", began, began, ended)
        )
    found = [likely_writer(Change("", "", "", at), pods, statuses) for at in (0, 6.5, 9)]
    assert found == [None, pods[1], pods[0]]
