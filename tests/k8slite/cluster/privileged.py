"""Privileged pods for tests, and a check of their confinement that only looks.

Whatever would change the machine if the confinement failed is in tests/machines/inside.
"""

from __future__ import annotations

import os

from k8slite.kubelet.runtime.local.oci.bundle import capabilities_in
from tests.k8slite.cluster.real import Cluster
from tests.waiting import eventually

PODS = "/api/v1/namespaces/default/pods"
HOST_PATHS = {"/host": "/", "/node/dev": "/dev", "/node/proc": "/proc", "/node/sys": "/sys"}
LOOK = """
echo $(grep CapBnd /proc/self/status | cut -f2)
echo $(find /dev /node/dev /host/dev -type b ! -name 'loop*' -o -name 'watchdog*' -o -name 'rtc*')
for root in '' /node /host; do
    stat -f -c %T $root/proc/sys/vm/max_map_count $root/proc/sys/kernel/core_pattern
done | sort -u | xargs
for root in '' /node /host; do
    for path in /proc/irq /sys/class /sys/devices /sys/kernel /sys/module; do
        awk -v path=$root$path '$5 == path {mode = substr($6, 1, 2)} END {print mode}' \\
            /proc/self/mountinfo
    done
done | sort -u | xargs
stat -f -c %T /proc/sys/net/ipv4 /proc/sys/kernel/shmmax /proc/sys/kernel/random | sort -u | xargs
echo $(readlink /proc/self/ns/ipc) $(readlink /proc/self/ns/uts)
grep ^Seccomp: /proc/self/status | cut -f2
echo $(grep -s '^[ab] .*[rw]' /sys/fs/cgroup/devices/devices.list)
"""


def container(name: str, script: str, **security) -> dict:
    return {
        "name": name,
        "image": "busybox",
        "command": ["sh", "-c", script],
        "securityContext": security,
    }


def create(made: Cluster, name: str, script: str, security=None, **spec) -> None:
    """Create a pod on node-1 with `HOST_PATHS`. It is privileged, unless `security` is given."""
    main = container("main", script, **({"privileged": True} if security is None else security))
    numbered = list(enumerate(HOST_PATHS.items()))
    main["volumeMounts"] = [{"name": f"v{n}", "mountPath": inner} for n, (inner, _) in numbered]
    spec |= {"nodeName": "node-1", "restartPolicy": "Never", "containers": [main]}
    spec["volumes"] = [{"name": f"v{n}", "hostPath": {"path": path}} for n, (_, path) in numbered]
    made.get(PODS, {"metadata": {"name": name}, "spec": spec})


def output(made: Cluster, name: str, script: str, security=None, **spec) -> str:
    """Run such a pod to its end, and return its log."""
    create(made, name, script, security, **spec)

    def status():
        return made.get(f"{PODS}/{name}")["status"]

    eventually(lambda: status()["phase"] in ("Succeeded", "Failed"), explain=lambda: str(status()))
    assert "StartError" not in str(status()), status()
    return made.text(f"{PODS}/{name}/log")


def assert_confined(made: Cluster) -> None:
    said = output(made, "look", LOOK, hostIPC=True, hostNetwork=True)
    mask, devices, copies, closed, real, namespaces, seccomp, disks = said.splitlines()
    capabilities = capabilities_in(int(mask, 16))
    assert "CAP_SYS_ADMIN" in capabilities
    assert not capabilities & {"CAP_SYS_TIME", "CAP_SYS_MODULE", "CAP_SYS_RAWIO"}
    assert (devices, copies, closed, real, seccomp) == ("", "tmpfs", "ro", "proc", "2")
    machines = {os.readlink(f"/proc/self/ns/{kind}") for kind in ("ipc", "uts")}
    assert len(set(namespaces.split()) - machines) == 2
    own = {"sysctls": [{"name": "kernel.shm_rmid_forced", "value": "1"}]}
    read = "cat /proc/sys/kernel/shm_rmid_forced /proc/sys/kernel/hostname"
    assert output(made, "own", read, {}, securityContext=own).split() == ["1", "own"]
    if not made.prefix:  # only cgroup v1 lists its rules
        assert disks in ("", "b 7:* rwm")
