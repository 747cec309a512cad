"""Checks of how pods see an isolated node's files and processes, for clusters of any runtime."""

from __future__ import annotations

from tests.k8slite.cluster.real import Cluster
from tests.waiting import eventually

DEFAULT = "/api/v1/namespaces/default"
AGENT = """
echo pid $$$$
for proc in /node/proc /host/proc; do
    cmp $proc/self/mountinfo /proc/self/mountinfo && cmp $proc/mounts /proc/mounts && echo same
    cat $proc/1/comm; grep -c lo: $proc/net/dev $proc/thread-self/net/dev | cut -d: -f2
done
chroot /host grep -c '^proc /proc ' /proc/mounts
grep -c lo: /net/dev
"""


def create(made: Cluster, name: str, script: str, volumes: dict, **spec) -> None:
    """Create a privileged pod on node-1. `volumes` has the hostPath and more for each mountPath."""
    mounts, spec["volumes"] = [], []
    for number, (inner, (source, more)) in enumerate(volumes.items()):
        spec["volumes"].append({"name": f"v{number}", "hostPath": source})
        mounts.append({"name": f"v{number}", "mountPath": inner, **more})
    main = {"name": "main", "image": "busybox", "command": ["sh", "-c", script]}
    main |= {"securityContext": {"privileged": True}, "volumeMounts": mounts}
    spec |= {"nodeName": "node-1", "restartPolicy": "Never", "containers": [main]}
    made.get(f"{DEFAULT}/pods", {"metadata": {"name": name}, "spec": spec})


def words_of(made: Cluster, name: str) -> list[str]:
    """Wait for a pod's end, and return the words of its log."""

    def status():
        return made.get(f"{DEFAULT}/pods/{name}")["status"]

    eventually(lambda: status()["phase"] in ("Succeeded", "Failed"), explain=lambda: str(status()))
    assert "StartError" not in str(status()), status()
    return made.text(f"{DEFAULT}/pods/{name}/log").split()


def warning_of(made: Cluster, name: str) -> str:
    query = f"{DEFAULT}/events?fieldSelector=involvedObject.name={name},type=Warning"
    return eventually(lambda: made.get(query)["items"])[0]["message"]


def assert_agents_see_the_nodes_proc(made: Cluster) -> None:
    root = {"/host": ({"path": "/"}, {"mountPropagation": "Bidirectional"})}
    proc = {"/node/proc": ({"path": "/proc"}, {"readOnly": True})}
    create(made, "agent", AGENT, root | proc | {"/net": ({"path": "/proc/net"}, {})})
    said = words_of(made, "agent")
    assert said == ["pid", "1", *["same", "sh", "1", "1"] * 2, "1", "1"], said
    script = "cat /proc/1/comm; nsenter -t 1 -m -u hostname; readlink /host/proc/self | tr -d 0-9"
    create(made, "host-pid", script, root, hostPID=True)
    said = words_of(made, "host-pid")
    assert said == ["sh", "node-1"], said
