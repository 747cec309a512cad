"""The methods by which Python injects faults, shared by real and simulated clusters.

cluster.kill("raft-leader", seconds=5)              # ends by itself
with cluster.delay("raft-follower", by="200ms"):    # ends with the block
    ...
"""

from __future__ import annotations

import abc
import math
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, Self

from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.faults.options import options_of
from k8slite.lab.faults.points import TriggerLike
from k8slite.lab.faults.scripted import ScriptedFault
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import FAULTS, make_fault, parse_step
from k8slite.lab.targets.notation import TargetLike
from raftkv.base.duration import Duration

Time = Duration
"""A number of seconds, or a string such as "200ms"."""
Direction = Literal["both", "to", "from"]


class ActiveFault(list[str]):
    """A handle to an injected fault, and the list of the components and pods that it hit.

    Used as a context manager, it heals the fault when the block ends, unless an explicit duration
    has ended it earlier.
    """

    def __init__(self, cluster: BasicFaultMethods, injection: Injection) -> None:
        pods = [name for name in injection.targets if "/" in name]
        super().__init__([*injection.components, *pods])
        self.injection = injection
        self._cluster = cluster

    @property
    def evidence(self) -> Evidence:
        """The observed effects of the fault so far."""
        self.injection = self._cluster.inspect_fault(self.injection.id)
        return self.injection.evidence

    def heal(self) -> None:
        """End this fault. Does nothing if it has already ended."""
        self.injection = self._cluster.end_fault(self.injection.id)

    def __enter__(self) -> Self:
        if self.injection.fault.seconds is None and 0 < self.injection.seconds < math.inf:
            self._cluster.hold_fault(self.injection.id)
        self._cluster.adopt_fault(self.injection.id)
        return self

    def __exit__(self, *_: object) -> None:
        self.heal()


class BasicFaultMethods(abc.ABC):
    """The faults that every cluster has. A method begins its fault and returns an `ActiveFault`.

    Targets are those of `k8slite chaos`, such as "raft-leader" or "pods:default/app=web", or lists
    of them. Without `seconds`, a fault lasts until it is healed, unless its method says otherwise.
    A mistake in the arguments raises a ValueError.
    """

    __slots__ = ()

    @abc.abstractmethod
    def begin_fault(self, fault: Fault) -> Injection:
        """Resolve the targets of a fault and begin it."""

    @abc.abstractmethod
    def inspect_fault(self, id: int) -> Injection:  # noqa: A002
        """Return the record and current evidence of an active or ended fault."""

    @abc.abstractmethod
    def hold_fault(self, id: int) -> None:  # noqa: A002
        """Make a fault last until it is healed."""

    @abc.abstractmethod
    def end_fault(self, id: int) -> Injection:  # noqa: A002
        """End a fault unless it has ended, and return its record with the final evidence."""

    def adopt_fault(self, id: int) -> None:  # noqa: A002, B027
        """Make a fault end when this process dies, if the cluster can outlive it."""

    def inject(self, fault: Fault | Mapping[str, Any]) -> ActiveFault:
        """Start a fault, given as a `Fault` or as a scenario step."""
        value = fault if isinstance(fault, Fault) else parse_step(fault)
        if isinstance(value, ScriptedFault):
            raise Invalid("runs its code in a scenario: pass it to run_scenario", value.kind)
        return ActiveFault(self, self.begin_fault(value))

    def _inject(self, kind: str, **values: Any) -> ActiveFault:
        return self.inject(make_fault(kind, **values))

    def kill(
        self,
        target: TargetLike,
        *,
        seconds: Time | None = "default",
        at: TriggerLike | None = None,
        container: str | None = None,
    ) -> ActiveFault:
        """Kill the target with SIGKILL.

        It stays down for `seconds`, or until it is healed if that is None. The default is long
        enough for a standby to take over. With `at`, such as {"before": "rename", "path": "*/db"},
        pods are killed when they reach that crash point. With a moment of the store, such as
        "learner-catch-up", the target is killed while the leader is held there. With `container`,
        only that container of each pod is killed.
        """
        dead = _dead_for(seconds)
        return self._inject("kill", target=target, seconds=dead, at=at, container=container)

    def api_fault(self, perturbation: str, identity: str, **options: Any) -> ActiveFault:
        """Disturb the requests and watches of a user, or of a service account ("namespace/name").

        The options are those of `k8slite chaos api`, with `seconds` for --for.
        """
        return self._inject("api", perturbation=perturbation, identity=identity, **options)

    if not TYPE_CHECKING:  # so that a type checker still finds misspelled names

        def __getattr__(self, name: str) -> Callable[..., ActiveFault]:
            """The method of any fault in the table, with the arguments of its command."""
            kind = name.replace("_", "-")
            if name.startswith("_") or kind not in FAULTS:
                raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
            names = [each.attribute for each in options_of(FAULTS[kind]) if each.is_positional]

            def begin(*values: Any, **options: Any) -> ActiveFault:
                if len(values) > len(names):
                    raise TypeError(f"{name}() takes at most {len(names)} positional arguments")
                return self._inject(kind, **dict(zip(names, values, strict=False)), **options)

            return begin


class FaultMethods(BasicFaultMethods):
    """A typed method for each of the other built-in faults."""

    __slots__ = ()

    # --- processes ------------------------------------------------------------------------------

    def pause(
        self, target: TargetLike, *, seconds: Time | None = None, at: TriggerLike | None = None
    ) -> ActiveFault:
        """Stop the target with SIGSTOP."""
        return self._inject("pause", target=target, seconds=seconds, at=at)

    def restart(self, target: TargetLike, *, seconds: Time | None = None) -> ActiveFault:
        """Shut the target down gracefully, and start it again: at once, or after `seconds`."""
        return self._inject("restart", target=target, seconds=seconds)

    def power_loss(
        self,
        target: TargetLike,
        *,
        seconds: Time | None = "default",
        keep: str = "0%",
        at: TriggerLike | None = None,
    ) -> ActiveFault:
        """Kill the target, and discard its unsynced writes except for the percentage `keep`."""
        return self._inject(
            "power-loss", target=target, seconds=_dead_for(seconds), keep=keep, at=at
        )

    def io_error(
        self,
        target: TargetLike,
        *,
        at: TriggerLike,
        error: Literal["EIO", "ENOSPC", "short-write"] = "EIO",
        times: int | None = None,
        then: Literal["kill", "power-loss"] | None = None,
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Make a file syscall in pods fail once, or keep failing it for `seconds`."""
        options = {"at": at, "error": error, "times": times, "then": then}
        return self._inject("io-error", target=target, **options, seconds=seconds)

    def trace(
        self,
        target: TargetLike,
        *,
        start: Literal["first", "next"] | None = None,
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Trace the file syscalls of pods. `evidence.calls.points` lists the crash points."""
        return self._inject("trace", target=target, start=start, seconds=seconds)

    # --- the network ----------------------------------------------------------------------------

    def partition(
        self,
        target: TargetLike | None = None,
        peers: TargetLike | None = None,
        *,
        direction: Direction | None = None,
        groups: Sequence[TargetLike] | None = None,
        shape: Literal["majority", "halves", "ring", "bridge"] | None = None,
        allow_idle: bool | None = None,
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Isolate the target from its peers, by default from everything else.

        Alternatively, isolate `groups` from each other, or split the target (by default the store)
        into a `shape`. With `allow_idle`, a run may pass even if no packet was dropped.
        """
        ends = {"target": target, "peers": peers, "direction": direction}
        return self._inject(
            "partition", **ends, groups=groups, shape=shape, allow_idle=allow_idle, seconds=seconds
        )

    def drop(
        self,
        target: TargetLike,
        peers: TargetLike | None = None,
        *,
        percent: float = 20,
        direction: Direction = "both",
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Drop a percentage of the packets between the target and its peers."""
        ends = {"target": target, "peers": peers, "direction": direction}
        return self._inject("drop", **ends, percent=percent, seconds=seconds)

    def delay(
        self,
        target: TargetLike,
        peers: TargetLike | None = None,
        *,
        by: Time = "100ms",
        jitter: Time = 0,
        direction: Direction | None = None,
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Delay the packets between the target and its peers by `by` ± `jitter`.

        The default direction is "to" for pods, and "both" for other targets.
        """
        ends = {"target": target, "peers": peers, "direction": direction}
        return self._inject("delay", **ends, by=by, jitter=jitter, seconds=seconds)

    def bandwidth(
        self,
        target: TargetLike,
        peers: TargetLike | None = None,
        *,
        rate: float | str,
        direction: Direction = "both",
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Limit each link of the target to `rate`: bytes per second, or a text such as "1mbit"."""
        ends = {"target": target, "peers": peers, "direction": direction}
        return self._inject("bandwidth", **ends, rate=rate, seconds=seconds)

    def reset_connections(
        self,
        target: TargetLike,
        peers: TargetLike | None = None,
        *,
        every: Time | None = None,
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Reset the connections between the target and its peers: once, or repeatedly if `every`
        or `seconds` is given.
        """
        seconds = math.inf if seconds is None and every is not None else seconds
        return self._inject("reset", target=target, peers=peers, every=every, seconds=seconds)

    def reset(
        self,
        target: TargetLike,
        peers: TargetLike | None = None,
        *,
        every: Time | None = None,
        direction: Literal["both"] = "both",
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Reset the connections between the target and its peers: once, or for `seconds`."""
        ends = {"target": target, "peers": peers, "direction": direction}
        return self._inject("reset", **ends, every=every, seconds=seconds)

    def fail_dns(
        self,
        target: TargetLike,
        *,
        names: Sequence[str] = (),
        answer: Literal["error", "timeout", "random"] = "error",
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Make the DNS queries of pods fail: all, or those for `names`, which may contain *."""
        return self._inject("fail-dns", target=target, names=names, answer=answer, seconds=seconds)

    def stall_leases(
        self,
        target: TargetLike,
        *,
        by: Time | None = None,
        allow_idle: bool | None = None,
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Make the Lease writes of pods hang and then fail, or only delay each `by` a time."""
        return self._inject(
            "stall-leases", target=target, by=by, allow_idle=allow_idle, seconds=seconds
        )

    # --- disks and clocks -----------------------------------------------------------------------

    def slow_disk(
        self, target: TargetLike, *, by: Time = "100ms", seconds: Time | None = None
    ) -> ActiveFault:
        """Add latency to every fsync on a store member's disk or on pod volumes."""
        return self._inject("slow-disk", target=target, by=by, seconds=seconds)

    def hang_disk(self, target: TargetLike, *, seconds: Time | None = None) -> ActiveFault:
        """Block every fsync on a store member's disk or on pod volumes."""
        return self._inject("hang-disk", target=target, seconds=seconds)

    def fill(self, target: TargetLike, *, seconds: Time | None = None) -> ActiveFault:
        """Fill the disk of a store member or a node, or the volumes of pods."""
        return self._inject("fill", target=target, seconds=seconds)

    def lose_disk(
        self, target: TargetLike, *, seconds: Time | None = None, volumes: Sequence[str] = ()
    ) -> ActiveFault:
        """Kill a store member or pods, and erase their data.

        Immediately, or after `seconds`, an empty member replaces the store member, and pods restart
        with empty volumes. `volumes` names the pod volumes to erase, by default all.
        """
        return self._inject("lose-disk", target=target, seconds=seconds, volumes=list(volumes))

    def corrupt(
        self,
        target: TargetLike,
        *,
        files: str = "*",
        count: int | None = None,
        bits: int | None = None,
        truncate: int | None = None,
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Kill pods, and flip `bits` in their `files` or cut up to `truncate` bytes off them."""
        damage = {"files": files, "count": count, "bits": bits, "truncate": truncate}
        return self._inject("corrupt", target=target, **damage, seconds=seconds)

    def prepare_disks(self, target: TargetLike, *, seconds: Time | None = None) -> ActiveFault:
        """Move the volumes of running pods onto virtual disks, which pod disk faults require."""
        return self._inject("prepare-disks", target=target, seconds=seconds)

    def skew(self, target: TargetLike, *, by: Time, seconds: Time | None = None) -> ActiveFault:
        """Set the wall clock of the target ahead, or back if `by` is negative."""
        return self._inject("skew", target=target, by=by, seconds=seconds)

    # --- resources and manifests ----------------------------------------------------------------

    def stress(
        self,
        target: TargetLike,
        *,
        cpu: int | None = None,
        load: str | None = None,
        memory: int | str | None = None,
        container: str | None = None,
        seconds: Time | None = None,
    ) -> ActiveFault:
        """Consume CPU or memory in pods.

        `cpu` is the number of workers, and `load` their CPU load, such as "80%". `memory` is a size
        such as "256Mi", or a percentage of the container's limit.
        """
        taken = {"cpu": cpu, "load": load, "memory": memory}
        return self._inject("stress", target=target, **taken, container=container, seconds=seconds)

    def chaos_mesh(
        self, manifest: str | Mapping[str, Any], *, seconds: Time | None = None
    ) -> ActiveFault:
        """Inject a Chaos Mesh manifest, given as YAML or as a mapping."""
        return self._inject("chaos-mesh", manifest=manifest, seconds=seconds)


def _dead_for(seconds: Time | None) -> Time | None:
    return None if seconds == "default" else math.inf if seconds is None else seconds
