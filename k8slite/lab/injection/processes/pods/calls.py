"""Implements pod syscall faults, using each pod's tracer to intercept the calls."""

from __future__ import annotations

import contextlib
import random
from collections import Counter
from collections.abc import Sequence
from pathlib import PurePosixPath
from typing import Any, Final

import trio

from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cloud.disks import Disk, home_of
from k8slite.kubelet.pods import all_containers
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.lab.faults.pod_traits import CALLS_HIT, POINTS_SEEN
from k8slite.lab.faults.points import (
    CallsSeen,
    FailingCalls,
    Point,
    SeenCall,
    SeenPoint,
    StoppedAtPoint,
    Traced,
    similar_points,
)
from k8slite.lab.injection.processes.pods.call_rules import SHORT_WRITE, Rule
from k8slite.lab.injection.processes.pods.mechanism import (
    API_SECONDS,
    POLL_SECONDS,
    Part,
    PodCluster,
    PodMechanism,
)
from k8slite.lab.injection.processes.pods.volumes import Volume, find_volumes
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget

LOOK_UP_SECONDS: Final = 2.0
LISTED_MAX: Final = 60
OPERATIONS: Final = {
    "open": ["open", "open-truncate"],
    "setattr": ["setattr", "truncate", "open-truncate"],
}
"""The tracer's operations for those methods of FUSE that stand for several."""
LATE_WITH_CRI: Final = "with the runtime cri, the first calls of a container that starts are missed"


class PodCalls(PodMechanism[Traced]):
    """Gives the rules of faults to the tracers, and writes what they see into the ledger."""

    def __init__(self, cluster: PodCluster) -> None:
        super().__init__(cluster)
        self._volumes: dict[str, Sequence[Volume]] = {}
        """The volumes of each traced pod, by its uid."""
        self._reports: dict[int, dict[tuple[str, str], Any]] = {}
        """For each fault, the last report of each pod by its name and uid, also of deleted ones."""

    async def check(self, part: Part[Traced]) -> list[str]:
        return [LATE_WITH_CRI] if self.cluster.context.spec.runtime == "cri" else []

    async def begin(self, part: Part[Traced], rng: random.Random) -> None:
        for pod, answer in self.cluster.tracers.answers(part.pods):
            for name, reason in answer.refused.items():
                raise NoTarget(f"the container {name} of {pod.key} cannot be traced: {reason}")

    async def before_start(self, pod: PodInfo) -> bool:
        """Wait until the API reports a new pod, since the kubelet's request omits its volumes."""
        with trio.move_on_after(API_SECONDS if self._reports else 0):
            while any(p.uid == pod.uid and not _is_whole(p) for p in self.cluster.pods.all()):
                await trio.sleep(POLL_SECONDS)
        return True

    async def apply(self, parts: Sequence[Part[Traced]]) -> None:
        pods = {pod.uid: pod for part in parts for pod in part.pods}
        rules: dict[str, dict[int, Any]] = {uid: {} for uid in pods}
        for part in parts:
            for pod in part.pods:
                rules[pod.uid][part.id] = _rule_of(part, pod)._asdict()
        self._volumes = {uid: each for uid, each in self._volumes.items() if uid in pods}
        wishes = [
            (pod, {"rules": rules[uid], **await self._places(pod)}) for uid, pod in pods.items()
        ]
        await self.cluster.tracers.update(self, wishes)
        self._reports = {part.id: self._reports.get(part.id, {}) for part in parts}
        for part in parts:
            self._count(part)

    async def _places(self, pod: PodInfo) -> dict[str, Any]:
        """The fields `volumes` and `disks` of the request to a pod's tracer."""
        if not _is_whole(pod):
            return {}
        own = await self._volumes_of(pod)
        context = self.cluster.context
        mounts = [m for each in all_containers(pod.obj) for m in each.get("volumeMounts") or ()]
        is_linked = context.spec.runtime == "process"  # it links volumes instead of mounting them
        directories = {each.name: each.directory for each in own if is_linked}
        volumes = {}
        for mount in mounts:
            path = str(PurePosixPath("/", mount["mountPath"]))
            linked = directories.get(mount["name"])
            volumes[str(linked / (mount.get("subPath") or "")) if linked else path] = path
        disks = (Disk(home_of(context.layout.volumes), each.directory) for each in own)
        controls = {str(disk.directory): str(disk.control_file) for disk in disks if disk.exists()}
        return {"volumes": volumes, "disks": controls}

    async def _volumes_of(self, pod: PodInfo) -> Sequence[Volume]:
        if pod.uid not in self._volumes:
            client, layout = self.cluster.client, self.cluster.context.layout
            with (
                trio.move_on_after(LOOK_UP_SECONDS),
                contextlib.suppress(ConfigFailure, *REQUEST_ERRORS),
            ):
                if found := await find_volumes(client, layout, pod.obj):
                    self._volumes[pod.uid] = found.own
        return self._volumes.get(pod.uid, ())

    def _count(self, part: Part[Traced]) -> None:
        reports, refusals = self._reports[part.id], []
        for pod, answer in self.cluster.tracers.answers(part.pods):
            if report := answer.watches.get(str(part.id)):
                reports[pod.key, pod.uid] = {
                    **report,
                    "unseen": answer.unseen,
                    "unread": answer.unread,
                }
            refusals += [f"{pod.key} cannot be traced: {why}" for why in answer.refused.values()]
        seen = _summed([(name, report) for (name, _), report in reports.items()])
        if self.ledger.calls[part.id].reached and not seen.reached:
            return  # the tracer that saw it has died
        self.ledger.calls[part.id] = seen
        counters = self.ledger.counters[part.id]
        counters[CALLS_HIT] = sum(report["hits"] for report in reports.values())
        counters["calls not readable"] = sum(report["unread"] for report in reports.values())
        if type(part.effect) is Traced:
            counters[POINTS_SEEN] = len({_without_order(each) for each in seen.points})
        matched = max((report["matched"] for report in reports.values()), default=0)
        unseen = [f"writes through {', '.join(seen.unseen)} cannot be seen"] if seen.unseen else []
        self.ledger.observed[part.id] = [
            *(refusals or [_words(part.effect, seen, matched)]),
            *unseen,
        ]


def _is_whole(pod: PodInfo) -> bool:
    return "containers" in pod.obj["spec"]


def _rule_of(part: Part[Traced], pod: PodInfo) -> Rule:
    effect, at = part.effect, part.effect.at
    rule = Rule(
        is_after=bool(at.after),
        path=at.path,
        to=at.to,
        following=at.following,
        nth=at.nth,
        containers=part.fault.containers,
        only_new=at.start == "next",
    )
    if isinstance(effect, StoppedAtPoint):
        waits_for_others = len(part.pods) > 1 and at.together > 0
        freezes = not (at.hold or waits_for_others)
        return rule._replace(calls=[at.call], freezes=freezes, stalls=at.stall)
    if isinstance(effect, FailingCalls):
        error = SHORT_WRITE if effect.is_short else effect.errno
        rule = rule._replace(calls=effect.calls, times=effect.times, share=effect.share)
        rule = rule._replace(error=error, delay=effect.delay, seed=str(effect.seed))
        if effect.methods:
            first = [each["name"] for each in pod.obj["spec"].get("containers", ())[:1]]
            return rule._replace(
                operations=[
                    each for name in effect.methods for each in OPERATIONS.get(name, [name])
                ],
                expression=effect.expression,
                containers=rule.containers or first,
                loses_data=False,
            )
    return rule


def _summed(reports: Sequence[tuple[str, Any]]) -> CallsSeen:
    """Merge the reports of all pod tracers, taking the highest count for each crash point."""
    counts = Counter[Point]()
    for _, report in reports:
        counts |= Counter({Point(*fields): count for *fields, count in report["points"]})
    hit = [(pod, report["recent"]) for pod, report in reports if report["hits"]]
    hit.sort(key=lambda pair: pair[1][-1])
    recent = [SeenCall(time, pod, *rest) for pod, calls in hit[:1] for time, *rest in calls]
    return CallsSeen(
        reached=recent[-1].time if recent else 0.0,
        pods=tuple(pod for pod, _ in hit),
        points=tuple(SeenPoint(*each) for each in counts.items()),
        recent=tuple(recent),
        unseen=tuple(sorted({each for _, report in reports for each in report["unseen"]})),
    )


def _without_order(seen: SeenPoint) -> Point:
    return Point(seen.point.call, seen.point.path, seen.point.to)


def _words(effect: Traced, seen: CallsSeen, matched: int) -> str:
    """Describe where the pods were hit, or which calls they made instead."""
    if seen.reached:
        last, when = seen.recent[-1], "after" if effect.at.after else "before"
        point = Point(last.call, last.path, last.to)
        return f"{', '.join(seen.pods)} reached the point {when} {point}"
    if not seen.points:
        return "the pods changed no file on a volume"
    if type(effect) is Traced:
        points = list(dict.fromkeys(map(_without_order, seen.points)))
        return ", ".join(map(str, points[:LISTED_MAX]))
    if 0 < matched < effect.at.nth:
        return f"only {matched} of the {effect.at.nth} calls were made"
    similar = similar_points(effect.at.point, seen.points)
    return f"similar points that were seen: {', '.join(map(str, similar))}"
