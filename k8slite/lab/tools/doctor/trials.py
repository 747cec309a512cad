"""The trials of `doctor --full`. Each looks at the effect on a pod, not at a fault's evidence."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from k8slite.cluster.host.problem import HostCheck
from k8slite.lab.tools.doctor.pods import PORT, NoEffect, Pods
from k8slite.lab.tools.doctor.tracing import DAY_SECONDS

SERVER, CLIENT = "pod:default/server", "pod:default/client"
SYNCED_WRITE: Final = "echo synced | dd of=file conv=fsync 2>/dev/null && echo ok || echo failed"
DELAY_SECONDS: Final = 0.4


class FeatureTrial(NamedTuple):
    """An end-to-end test of one feature, which passes if `run` does not raise.

    `success` is the detail to print then. The trial is skipped unless all its `needs` are ok.
    """

    check: HostCheck
    success: str
    run: Callable[[Pods], None]
    needs: tuple[HostCheck, ...] = ()
    needs_root: bool = False


def _limit(pods: Pods) -> None:
    limits = {"limits": {"memory": "32Mi", "cpu": "900m"}}
    greedy = "exec dd if=/dev/zero of=/dev/null bs=128M count=1"
    pods.create("greedy", greedy, {"restartPolicy": "Never"}, resources=limits)
    _expect_end(pods, "greedy", "OOMKilled")


def _other_user(pods: Pods) -> None:
    spec = {"restartPolicy": "Never", "securityContext": {"runAsUser": 1000}}
    pods.create("user", '[ "$(id -u)" = 1000 ]', spec)
    _expect_end(pods, "user", "Completed")


def _expect_end(pods: Pods, pod: str, wanted: str) -> None:
    pods.expect(lambda: pods.container(pod)["state"]["terminated"], f"the pod {pod} does not run")
    if (reason := pods.container(pod)["state"]["terminated"]["reason"]) != wanted:
        raise NoEffect(f"a pod terminated with reason {reason}, not {wanted}")


def _policy(pods: Pods) -> None:
    @contextlib.contextmanager
    def closed() -> Iterator[None]:
        pods.apply("networking.k8s.io/v1", "NetworkPolicy", "closed", {"podSelector": {}})
        try:
            yield
        finally:
            pods.cluster.delete("networkpolicy/closed")

    pods.expect_outage(closed)


@contextlib.contextmanager
def _restarting_client(pods: Pods) -> Iterator[None]:
    """Check that the block ends the client's container, and wait for the next."""
    pods.expect(lambda: pods.container("client")["ready"], "the pod client does not run")
    before = pods.container("client")["restartCount"]
    yield
    pods.expect(lambda: pods.container("client")["restartCount"] > before, "a pod does not restart")
    pods.wait_for_shell()


def _signals(pods: Pods) -> None:
    pods.expect_outage(lambda: pods.cluster.pause(SERVER))
    with _restarting_client(pods):
        pods.cluster.kill(CLIENT, seconds=0)


def _network(pods: Pods) -> None:
    pods.expect_outage(lambda: pods.cluster.partition(SERVER))


def _reset(pods: Pods) -> None:
    address = pods.cluster.get("pod/server")["status"]["podIP"]
    # The server waits for a request, so only a reset ends this connection before the timeout.
    idle = f"rm -f pipe; mkfifo pipe; timeout 20 nc {address} {PORT} <>pipe 2>/dev/null; echo $?"
    with pods.cluster.reset_connections(SERVER, every=0.2):
        if pods.shell(idle) not in ("0", "1"):
            raise NoEffect("an idle connection has stayed open")


def _dns(pods: Pods) -> None:
    pods.expect_outage(lambda: pods.cluster.fail_dns(CLIENT), "server")


def _nodes(pods: Pods) -> None:
    pods.expect_outage(lambda: pods.cluster.partition("node-1", "node-2"))


def _components(pods: Pods) -> None:
    def is_scheduled() -> bool:
        return "nodeName" in pods.cluster.get("pod/waiting")["spec"]

    with pods.cluster.partition("scheduler-1"):
        pods.create("waiting", "true", {"restartPolicy": "Never"})
        time.sleep(1)
        if is_scheduled():
            raise NoEffect("a scheduler that was cut off has bound a pod")
    pods.expect(is_scheduled, "the scheduler does not recover from a partition")


def _stress(pods: Pods) -> None:
    usage = "cd /sys/fs/cgroup; cat memory.current memory/memory.usage_in_bytes 2>/dev/null"
    with pods.cluster.stress(CLIENT, memory="64Mi"):
        pods.expect(lambda: int(pods.shell(usage) or 0) > 60 << 20, "a pod's memory does not grow")


def _skew(pods: Pods) -> None:
    def days_ahead() -> int:
        return round((int(pods.shell("date +%s") or 0) - time.time()) / DAY_SECONDS)

    with pods.cluster.skew(CLIENT, by=DAY_SECONDS):
        pods.expect(lambda: days_ahead() == 1, "the clock of a pod does not move")
    pods.expect(lambda: days_ahead() == 0, "the clock of a pod does not return")


def _points(pods: Pods) -> None:
    with pods.cluster.io_error(CLIENT, at={"before": "write", "path": "file"}):
        pods.expect(lambda: pods.shell(SYNCED_WRITE) == "failed", "a write does not fail")
    with _restarting_client(pods):
        pods.cluster.kill(CLIENT, seconds=0, at={"before": "rename", "path": "old"})
        pods.shell("echo kept >old; mv old new")
    # Without containers, the shell is no process of the pod. It outlives the kill, and goes on.
    if pods.cluster.spec.runtime != "process" and pods.shell("cat old") != "kept":
        raise NoEffect("a pod was killed after its rename, and not before")


def _disks(pods: Pods) -> None:
    with _restarting_client(pods):
        pods.cluster.prepare_disks(CLIENT)
    with pods.cluster.fill(CLIENT):
        pods.expect(lambda: pods.shell(SYNCED_WRITE) == "failed", "a full disk accepts a write")
    with pods.cluster.slow_disk(CLIENT, by=DELAY_SECONDS):
        began = time.monotonic()
        if pods.shell(SYNCED_WRITE) != "ok" or time.monotonic() - began < DELAY_SECONDS:
            raise NoEffect("a sync on a slow disk has failed, or was not delayed")
    with _restarting_client(pods):
        if pods.shell("echo lost >>file; tail -n 1 file") != "lost":
            raise NoEffect("a pod cannot write to its disk")
        pods.cluster.power_loss(CLIENT, seconds=0)
    if (found := pods.shell("cat file")) != "synced":
        raise NoEffect(f"after a power loss, a file has {found!r} instead of what was synced")


IMAGE: Final = (HostCheck.CONTAINERS, HostCheck.BUSYBOX)
SERVICES: Final = (
    FeatureTrial(
        HostCheck.IPTABLES, "a pod reached a Service through iptables", Pods.expect_service, IMAGE
    ),
    FeatureTrial(
        HostCheck.NFTABLES, "a pod reached a Service through nftables", Pods.expect_service, IMAGE
    ),
    FeatureTrial(
        HostCheck.IPVS, "a pod reached a Service through IPVS", Pods.expect_service, IMAGE
    ),
    FeatureTrial(
        HostCheck.USERSPACE,
        "a plain process reached a Service through the userspace proxy",
        Pods.expect_service,
    ),
)
"""One trial for each proxy mode, by its name."""
TRIALS: Final = (
    FeatureTrial(
        HostCheck.RESOURCE_LIMITS, "a pod that exceeded its memory limit was OOM-killed", _limit
    ),
    FeatureTrial(
        HostCheck.CONTAINER_USERS,
        "a container ran as the user 1000",
        _other_user,
        (HostCheck.CONTAINERS,),
    ),
    FeatureTrial(
        HostCheck.NETWORK_POLICIES, "a NetworkPolicy blocked traffic between pods", _policy
    ),
    FeatureTrial(HostCheck.PROCESS_FAULTS, "pods were paused and killed", _signals),
    FeatureTrial(HostCheck.NETWORK_FAULTS, "a pod was partitioned, and recovered", _network),
    FeatureTrial(
        HostCheck.RESETS,
        "a pod's connection was reset",
        _reset,
        (HostCheck.POINTS, HostCheck.BUSYBOX),
    ),
    FeatureTrial(
        HostCheck.DNS_FAULTS,
        "a pod's DNS queries failed, and then worked",
        _dns,
        (HostCheck.CONTAINERS, HostCheck.NETWORK_FAULTS),
    ),
    FeatureTrial(HostCheck.NODE_FAULTS, "two nodes were cut off from each other", _nodes),
    FeatureTrial(
        HostCheck.COMPONENT_FAULTS, "a scheduler was partitioned, and recovered", _components
    ),
    FeatureTrial(
        HostCheck.STRESS,
        "memory stress raised a pod's memory usage",
        _stress,
        (HostCheck.RESOURCE_LIMITS,),
        needs_root=True,
    ),
    FeatureTrial(HostCheck.SKEW, "a pod's clock moved by a day, and back", _skew),
    FeatureTrial(HostCheck.POINTS, "a pod's write failed, and it was killed at a rename", _points),
    FeatureTrial(
        HostCheck.DISKS, "a pod's disk was full, was slow, and lost unsynced writes", _disks
    ),
)
