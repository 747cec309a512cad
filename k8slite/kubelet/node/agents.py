"""Node agents (kube-proxy, DNS server) and control plane components shown as static pods.

They run beside the kubelet, not under it. Each writes a file `agents/NAME.json` below the kubelet's
directory. The kubelet shows it as a static pod in `kube-system`: with a mirror pod, state, restart
count and log.
"""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.api.meta import Obj, format_time
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.node.agent_records import program_of, read_records
from k8slite.kubelet.node.static_pods import StaticPods, as_static
from k8slite.kubelet.pods import Observed
from k8slite.kubelet.runtime.interface import ContainerState, ContainerStatus, SandboxStatus
from k8slite.kubelet.runtime.local.records import alive
from k8slite.kubelet.status import Facts, make_status
from k8slite.kubelet.status_manager import StatusManager
from raftkv.base.host import Host

AGENTS: Final = {
    "kube-proxy": {"k8s-app": "kube-proxy", "component": "kube-proxy", "tier": "node"},
    "kube-dns": {"k8s-app": "kube-dns"},
    "kindnet": {"k8s-app": "kindnet", "app": "kindnet", "tier": "node"},
    **{
        name: {"component": name, "tier": "control-plane"}
        for name in ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
    },
}
"""The agents' usual labels, for selectors of users and network policies."""
UNKNOWN_EXIT: Final = 137
"""The exit code if it is unknown, as in the kubelet."""


def make_pod(name: str, config: KubeletConfig, started_at: float) -> Obj:
    """Return the pod for an agent, as from a manifest (pure)."""
    node = config.node_name
    program = program_of(name)
    uid = hashlib.md5(f"{name} {node}".encode(), usedforsecurity=False).hexdigest()
    pod: Obj = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "kube-system", "labels": {**AGENTS[program]}},
        "spec": {
            "containers": [{"name": program, "image": f"k8slite/{program}:{config.version}"}],
            "hostNetwork": True,
            "priorityClassName": "system-node-critical",
        },
    }
    as_static(pod, uid, node, started_at)
    return {**pod, "status": {"startTime": format_time(started_at)}}


@attrs.define
class Agents:
    """The agents registered on this node, as pods and containers."""

    config: KubeletConfig
    host: Host
    statuses: StatusManager
    statics: StaticPods
    _pods: dict[str, Obj] = attrs.field(factory=dict)
    """By uid, with their last reported statuses."""
    _lives: dict[str, tuple[ContainerStatus, ...]] = attrs.field(factory=dict)
    _seen: dict[str, tuple[tuple[dict[str, Any], bool], str]] = attrs.field(factory=dict)
    """By name, what was last seen of the process, and the uid of its pod."""

    def pods(self) -> list[Obj]:
        return [*self._pods.values()]

    def containers(self, uid: str) -> tuple[ContainerStatus, ...]:
        """Return the container statuses of an agent's pod, or () for any other pod."""
        return self._lives.get(uid, ())

    def processes(self) -> list[tuple[ContainerStatus, int]]:
        """Return the container status and the process ID of each running agent."""
        return [
            (self._lives[uid][-1], record["pid"])
            for (record, is_alive), uid in self._seen.values()
            if is_alive
        ]

    async def run(self) -> None:
        """Check the agents periodically. Runs until cancelled."""
        timings = self.config.timings
        while True:
            records = read_records(Path(self.config.root_dir))
            for name in sorted({*records, *self._seen}):
                if name in records and program_of(name) in AGENTS:
                    self._follow(name, records[name])
                else:
                    self._hide(name)
            await trio.sleep(timings.pause(timings.agents, self.host.now()))

    def _hide(self, name: str) -> None:
        if name in self._seen:
            _, uid = self._seen.pop(name)
            del self._pods[uid], self._lives[uid]
            self.statics.hide(uid)
            self.statuses.forget(uid)

    def _follow(self, name: str, record: dict[str, Any]) -> None:
        """Compute the status again only if the process or its mirror pod has changed."""
        is_alive = alive(record["pid"], record["start"])
        seen, uid = self._seen.get(name, (None, ""))
        if seen != (record, is_alive) or self.statuses.differs(uid, self._pods[uid]["status"]):
            self._seen[name] = (record, is_alive), self._show(name, record, is_alive)

    def _show(self, name: str, record: dict[str, Any], is_alive: bool) -> str:
        """Publish an agent process as a pod, and return the pod's UID."""
        now = self.host.now()
        pod = make_pod(name, self.config, record["started_at"])
        uid = pod["metadata"]["uid"]
        known = self._pods.get(uid)
        pod = known or pod
        lives = check(pod, record, is_alive, self.containers(uid), now)
        up = frozenset(life.id for life in lives if life.state is ContainerState.RUNNING)
        facts = Facts(now, self.config.node_ips, "process", ready=up, started=up)
        sandbox = SandboxStatus(uid, uid, "kube-system", name, 0, ready=True, created_at=now)
        status = make_status(pod, Observed((sandbox,), lives), facts)
        if address := record.get("address"):
            status |= {"podIP": address, "podIPs": [{"ip": address}]}
        self._lives[uid] = lives
        self._pods[uid] = shown = {**pod, "status": status}
        if known is None:
            self.statics.show(shown)
        if known is None or status != known["status"] or self.statuses.differs(uid, status):
            self.statuses.set(shown, status)
        return str(uid)


def check(
    pod: Obj,
    record: dict[str, Any],
    is_alive: bool,
    lives: tuple[ContainerStatus, ...],
    now: float,
) -> tuple[ContainerStatus, ...]:
    """Return the statuses of the registered process and the previous one, as containers (pure).

    `lives` gives the previous result. The time of an exit is when it was noticed.
    """
    container = pod["spec"]["containers"][0]
    current = ContainerStatus(
        id=f"{record['pid']}-{record['start']}",
        sandbox_id="",
        pod_uid=pod["metadata"]["uid"],
        name=container["name"],
        attempt=record["restarts"],
        state=ContainerState.RUNNING,
        image=container["image"],
        image_id="",
        created_at=record["started_at"],
        started_at=record["started_at"],
        log_path=record["log"],
    )
    before = [_ended(life, now) for life in lives if life.id != current.id][-1:]
    known = next((life for life in lives if life.id == current.id), current)
    return *before, (known if is_alive else _ended(known, now))


def _ended(life: ContainerStatus, now: float) -> ContainerStatus:
    if life.state is ContainerState.EXITED:
        return life
    return attrs.evolve(
        life, state=ContainerState.EXITED, finished_at=now, exit_code=UNKNOWN_EXIT, reason="Error"
    )
