"""Parses the spec of each Chaos Mesh kind, and translates it into a pod fault. Pure."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from typing import Any, Final

import attrs

from k8slite.grammar.fields import (
    DURATION,
    TEXT,
    Invalid,
    Type,
    at,
    choice,
    integer,
    list_of,
    matching,
    option,
    record,
    shown,
)
from k8slite.lab.base.path_patterns import glob_expression
from k8slite.lab.faults.effect_values import ClockOffset, Deleted, DnsFailure, Killed, KilledOnce
from k8slite.lab.faults.kinds.clocks import check_skew
from k8slite.lab.faults.mesh.selectors import TEXTS, SomePods
from k8slite.lab.faults.mesh.stress import STRESSORS, Stressors
from k8slite.lab.faults.options import OFFSET
from k8slite.lab.faults.pod_faults import Bucket, Chance, PodFault, Shaping
from k8slite.lab.faults.points import FailingCalls, Trigger

INTERFACE: Final = "eth0"
BYTES_MAX: Final = 2**32 - 1
RATE_FORM: Final = r"(\d+)\s*([kmgt]?)(bit|bps)"


def _read_share(value: Any) -> float:
    try:
        percent = math.nan if isinstance(value, bool) else float(value)
    except (TypeError, ValueError):
        percent = math.nan
    if not 0 <= percent <= 100:
        raise Invalid(f'must be a percentage from "0" to "100", not {shown(value)}')
    return percent / 100


def _read_rate(value: Any) -> float:
    found = re.fullmatch(RATE_FORM, str(value).strip().lower())
    if found is None or not int(found[1]):
        raise Invalid(f"must be a rate such as 1mbit or 100kbps (bytes), not {shown(value)}")
    amount = int(found[1]) * 1000.0 ** " kmgt".index(found[2] or " ")
    return float(amount / 8 if found[3] == "bit" else amount)


def split_address(text: str) -> tuple[str, int]:
    """The host, address or range of an external target, and its port or 0. Raises ValueError."""
    found = re.fullmatch(r"\[(.+)\]:(\d+)|([^:]+):(\d+)", text)
    host, port = (found[1] or found[3], int(found[2] or found[4])) if found else (text, 0)
    if not re.fullmatch(r"[\w.:-]+(/\d+)?", host, re.ASCII) or port > 65535:
        raise ValueError(f"must be a host name, an address or a range, not {shown(text)}")
    return host, port


def _read_address(value: Any) -> str:
    text: str = TEXT.read(value)
    split_address(text)
    return text


def _read_interface(value: Any) -> str:
    if value not in ("", INTERFACE):
        raise Invalid(f"the device {shown(value)} is not supported: pods have only {INTERFACE}")
    return INTERFACE


def _lacking(remedy: str) -> Any:
    """Declare a field of Chaos Mesh that is not supported, and is accepted only if it is empty."""

    def read(value: Any) -> None:
        if value:
            raise Invalid(f"this Chaos Mesh field is not supported: {remedy}")

    return option(Type(read, {"enum": [None, ""]}), f"not supported: {remedy}", None)


SHARE: Final = Type(_read_share, {"type": ["string", "number"]})
RATE: Final = Type(_read_rate, {"type": "string"})
DEVICE: Final = Type(_read_interface, {"enum": ["", INTERFACE]})
CORRELATION: Final = "the percentage of packets that are treated like the previous packet"


@attrs.frozen(kw_only=True)
class Spec(SomePods):
    duration: float | None = option(DURATION, "how long the fault lasts", None)
    remote_cluster: None = _lacking("a scenario has one cluster")
    scheduler: None = _lacking("put the step into a `repeat` step")

    def fault(self, namespace: str) -> PodFault:
        raise NotImplementedError

    def ignored(self) -> list[str]:
        """The fields that are set, but have no effect in this manifest, as in Chaos Mesh."""
        return []


# PodChaos and DNSChaos


@attrs.frozen(kw_only=True)
class _PodChaos(Spec):
    """Kills pods or containers."""

    action: str = option(choice("pod-kill", "pod-failure", "container-kill"), "what happens")
    container_names: tuple[str, ...] = option(TEXTS, "the containers for container-kill", ())
    grace_period: int = option(integer(0, 2**31), "pod-kill's grace period in seconds", 0)

    def fault(self, namespace: str) -> PodFault:
        pods = (self.selection(namespace),)
        if self.action == "container-kill" and not self.container_names:
            raise Invalid("container-kill needs it", "containerNames")
        if self.action == "pod-kill":
            return PodFault(effect=Deleted(self.grace_period), pods=pods)
        if self.action == "pod-failure":
            return PodFault(effect=Killed(), pods=pods)
        return PodFault(effect=KilledOnce(), pods=pods, containers=self.container_names)

    def ignored(self) -> list[str]:
        unused = {
            "containerNames": self.container_names and self.action != "container-kill",
            "gracePeriod": self.grace_period and self.action != "pod-kill",
        }
        return [name for name in unused if unused[name]]


@attrs.frozen(kw_only=True)
class _DnsChaos(Spec):
    """Falsifies the answers of name servers."""

    action: str = option(choice("error", "random"), "an error, or a random address")
    patterns: tuple[str, ...] = option(
        list_of(matching(r"[^*]+\*?|\*", "a name with ? anywhere and * at its end")), "names", ()
    )
    container_names: tuple[str, ...] = option(TEXTS, "no effect: containers share a resolver", ())

    def fault(self, namespace: str) -> PodFault:
        pods = (self.selection(namespace),)
        return PodFault(effect=DnsFailure(self.action, self.patterns), pods=pods)

    def ignored(self) -> list[str]:
        return ["containerNames"] if self.container_names else []


# NetworkChaos


@attrs.frozen(kw_only=True)
class _Reorder:
    """Lets packets overtake the delayed ones."""

    reorder: float = option(SHARE, "the percentage of packets that are not delayed")
    correlation: float = option(SHARE, CORRELATION, 0.0)
    gap: int = option(integer(0, BYTES_MAX), "at most one in this many packets overtakes", 0)


@attrs.frozen(kw_only=True)
class _Delay:
    """Delays packets."""

    latency: float = option(DURATION, "the delay")
    jitter: float = option(DURATION, "the maximum variation of the delay", 0.0)
    correlation: float = option(SHARE, CORRELATION, 0.0)
    reorder: _Reorder | None = option(record(_Reorder), "lets packets overtake", None)

    def settings(self) -> dict[str, Any]:
        reorder = self.reorder or _Reorder(reorder=0.0)
        return {
            "delay": self.latency,
            "jitter": self.jitter,
            "delay_correlation": self.correlation,
            "reordering": Chance(reorder.reorder, reorder.correlation),
            "reordering_gap": max(1, reorder.gap),
        }


@attrs.frozen(kw_only=True)
class _Loss:
    """Drops packets."""

    loss: float = option(SHARE, "the percentage of packets")
    correlation: float = option(SHARE, CORRELATION, 0.0)

    def settings(self) -> dict[str, Any]:
        return {"loss": Chance(self.loss, self.correlation)}


@attrs.frozen(kw_only=True)
class _Corrupt:
    """Damages packets."""

    corrupt: float = option(SHARE, "the percentage of packets")
    correlation: float = option(SHARE, CORRELATION, 0.0)

    def settings(self) -> dict[str, Any]:
        return {"corruption": Chance(self.corrupt, self.correlation)}


@attrs.frozen(kw_only=True)
class _Duplicate:
    """Packet duplication, which is accepted only if it is 0%."""

    duplicate: float = option(SHARE, "the percentage of packets; only 0 is supported")
    correlation: float = option(SHARE, CORRELATION, 0.0)

    def settings(self) -> dict[str, Any]:
        if self.duplicate:
            raise Invalid(f"this Chaos Mesh field is not supported: {NO_DUPLICATES}")
        return {}


@attrs.frozen(kw_only=True)
class _Rate:
    """Limits the rate, without bursts."""

    rate: float = option(RATE, "such as 1mbit; bps means bytes a second")

    def settings(self) -> dict[str, Any]:
        return {"buckets": (Bucket(self.rate),)}


@attrs.frozen(kw_only=True)
class _Bandwidth(_Rate):
    """Limits the rate by a token bucket."""

    limit: int = option(
        integer(1, BYTES_MAX), "the queue size in bytes; a larger packet is dropped"
    )
    buffer: int = option(integer(1, BYTES_MAX), "the burst size in bytes")
    peakrate: int = option(integer(0, 2**63), "the rate of a burst, in bits a second", 0)
    minburst: int = option(integer(0, BYTES_MAX), "the bytes that may exceed the peak rate", 0)

    def settings(self) -> dict[str, Any]:
        # Chaos Mesh gives tc the bare number, which there means bits.
        peak = (Bucket(self.peakrate / 8, self.minburst),) if self.peakrate else ()
        return {"buckets": (Bucket(self.rate, self.buffer), *peak), "queue_bytes": self.limit}


NETEM: Final = ("delay", "loss", "corrupt", "rate", "duplicate")
"""The sections that Chaos Mesh merges for each of the actions that it gives to netem."""
ACTION: Final = choice("partition", "netem", "delay", "loss", "corrupt", "bandwidth")
NO_DUPLICATES: Final = "packets can be delayed, reordered, lost and corrupted, but not duplicated"


def _read_action(value: Any) -> Any:
    if value == "duplicate":
        raise Invalid(f"the Chaos Mesh action duplicate is not supported: {NO_DUPLICATES}")
    return ACTION.read(value)


@attrs.frozen(kw_only=True)
class _NetworkChaos(Spec):
    """Partitions pods, or delays, drops or limits their packets."""

    action: str = option(Type(_read_action, ACTION.schema), "what happens")
    direction: str = option(choice("to", "from", "both"), "as seen from the selected pods", "to")
    target: SomePods | None = option(record(SomePods), "the pods at the other end", None)
    external_targets: tuple[str, ...] = option(
        list_of(Type(_read_address, TEXT.schema)), "host names, addresses or ranges", ()
    )
    device: str = option(DEVICE, "the interface of the selected pods", INTERFACE)
    target_device: str = option(DEVICE, "the interface of the target", INTERFACE)
    delay: _Delay | None = option(record(_Delay), "the delay of packets", None)
    loss: _Loss | None = option(record(_Loss), "the loss of packets", None)
    duplicate: _Duplicate | None = option(record(_Duplicate), "not supported", None)
    corrupt: _Corrupt | None = option(record(_Corrupt), "the corruption of packets", None)
    rate: _Rate | None = option(record(_Rate), "a limit of the rate", None)
    bandwidth: _Bandwidth | None = option(record(_Bandwidth), "a token bucket", None)

    def fault(self, namespace: str) -> PodFault:
        pods = (self.selection(namespace),)
        if self.direction != "to" and self.action != "partition":
            if self.external_targets:
                raise Invalid("only a partition allows them with from or both", "externalTargets")
            if self.target is None:
                raise Invalid("only a partition can omit the target", "direction")
        with at("target"):
            peers = (self.target.selection(namespace),) if self.target else ()
        return PodFault(
            effect=self._shaping(),
            pods=pods,
            outgoing=self.direction != "from",
            incoming=self.direction != "to",
            peers=peers,
            addresses=self.external_targets,
        )

    def ignored(self) -> list[str]:
        unused = [name for name in (*NETEM, "bandwidth") if name not in self._sections()]
        found = [name for name in unused if getattr(self, name) is not None]
        if self.bandwidth and self.bandwidth.minburst and not self.bandwidth.peakrate:
            found.append("bandwidth.minburst")
        return found

    def _sections(self) -> tuple[str, ...]:
        """The sections that the action reads."""
        return {"partition": (), "bandwidth": ("bandwidth",)}.get(self.action, NETEM)

    def _shaping(self) -> Shaping:
        given = [name for name in self._sections() if getattr(self, name) is not None]
        settings: dict[str, Any] = {}
        for name in given:
            with at(name):
                settings |= getattr(self, name).settings()
        if self.action == "partition":
            return Shaping(loss=Chance(1.0))
        if not given:
            needed = (
                f"one of {', '.join(NETEM[:-1])}" if self.action == "netem" else repr(self.action)
            )
            raise Invalid(f"{needed} is missing: the action {self.action} needs it")
        return Shaping(**settings)


@attrs.frozen(kw_only=True)
class _StressChaos(Spec):
    """Consumes CPU or memory."""

    stressors: Stressors = option(STRESSORS, "what is taken")
    container_names: tuple[str, ...] = option(TEXTS, "the containers (default: the first)", ())
    stressng_stressors: None = _lacking("use `stressors`")

    def fault(self, namespace: str) -> PodFault:
        return self.stressors.pressure(self.container_names).on((self.selection(namespace),))


WALL_CLOCKS: Final = ("CLOCK_REALTIME", "CLOCK_REALTIME_COARSE")


@attrs.frozen(kw_only=True)
class _TimeChaos(Spec):
    """Sets the wall clock of containers ahead or back."""

    time_offset: float = option(OFFSET, "the clock offset, which may be negative")
    clock_ids: tuple[str, ...] = option(TEXTS, " or ".join(WALL_CLOCKS), ())
    container_names: tuple[str, ...] = option(TEXTS, "the containers (default: the first)", ())

    def fault(self, namespace: str) -> PodFault:
        check_skew(self.time_offset, "timeOffset")
        if other := next((each for each in self.clock_ids if each not in WALL_CLOCKS), None):
            words = f"the clock {shown(other)} is not supported: only {' and '.join(WALL_CLOCKS)}"
            raise Invalid(words, "clockIds")
        pods = (self.selection(namespace),)
        effect = ClockOffset(self.time_offset, in_first_container=True)
        return PodFault(effect=effect, pods=pods, containers=self.container_names)


IO_METHODS: Final = (
    "open", "read", "write", "fsync", "fsyncdir", "create", "mknod", "mkdir", "link", "symlink",
    "setattr", "rename", "unlink", "rmdir",
)  # fmt: skip
"""The FUSE methods that an IOChaos can name."""


@attrs.frozen(kw_only=True)
class _IoChaos(Spec):
    """Fails or delays the calls of containers on the files of a volume."""

    action: str = option(choice("fault", "latency"), "what happens to the calls")
    volume_path: str = option(matching("/.*", "an absolute path"), "where the volume is mounted")
    path: str = option(TEXT, "a pattern of the files (default: all of the volume)", "")
    methods: tuple[str, ...] = option(TEXTS, "the operations (default: all)", ())
    percent: int = option(integer(0, 100), "the percentage of syscalls to affect", 100)
    errno: int = option(integer(0, 4095), "for fault: the errno to return", 0)
    delay: float = option(DURATION, "for latency: the delay of each call", 0.0)
    container_names: tuple[str, ...] = option(TEXTS, "the containers (default: the first)", ())
    attr: None = _lacking("use the action fault or latency")
    mistake: None = _lacking("use the fault `corrupt`")

    def fault(self, namespace: str) -> PodFault:
        needed = "errno" if self.action == "fault" else "delay"
        if not getattr(self, needed):
            raise Invalid(f"{needed!r} is missing, which the action {self.action} needs")
        with at("methods"):
            methods = [choice(*IO_METHODS).read(each.lower()) for each in self.methods]
        volume = self.volume_path.rstrip("/")
        pattern = self.path if self.path.startswith("/") else f"{volume}/{self.path or '**'}"
        files = glob_expression(pattern) if self.path else ".*"
        effect = FailingCalls(
            Trigger(path=pattern),
            calls=(),
            methods=tuple(methods or IO_METHODS),
            expression=f"(?s)(?={re.escape(volume)}(?:/|$)){files}",
            errno=self.errno if self.action == "fault" else 0,
            delay=self.delay if self.action == "latency" else 0.0,
            share=self.percent / 100,
        )
        pods = (self.selection(namespace),)
        return PodFault(effect=effect, pods=pods, containers=self.container_names)


KINDS: Final[Mapping[str, Type]] = {
    "PodChaos": record(_PodChaos),
    "NetworkChaos": record(_NetworkChaos),
    "DNSChaos": record(_DnsChaos),
    "StressChaos": record(_StressChaos),
    "TimeChaos": record(_TimeChaos),
    "IOChaos": record(_IoChaos),
}
