"""Runs the maintenance tasks of k8slite's own control plane, with the commands that users run."""

from __future__ import annotations

import contextlib
import math
import tempfile
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.store.members import number_of
from k8slite.lab.runner.nemesis import Nemesis
from k8slite.lab.targets import tasks
from k8slite.lab.targets.apps import AppPods
from k8slite.lab.targets.notation import CONTROL_ROLES, Named, Role, Target, parse_target, parts_of
from k8slite.lab.world import CannotInject, World
from raftkv.base.nursery import open_background
from raftkv.base.starvation import stretched
from raftkv.recovery import BUMP_MIN

RETRY_SECONDS: Final = 1.0
WATCH_SECONDS: Final = 0.01
LEADER_SECONDS: Final = 30.0
"""How long a task waits for a store leader, whose status shows the members."""
CONTROL_PLANES: Final = range(3, 6)
"""The sizes between which a cluster is scaled. A smaller one would survive no fault."""

Status = Mapping[str, Any]


class TaskError(Exception):
    """A task has run, and has not succeeded."""


@attrs.frozen
class ClusterTasks:
    """The tasks of one run. `k8slite` runs a command on its cluster, and raises TaskError."""

    _world: World
    _nemesis: Nemesis
    _k8slite: Callable[..., Awaitable[None]]
    _record_work: Callable[[float, float], None] = lambda start, end: None
    """Records a critical step that the cluster does not report. The times are on trio's clock."""

    async def perform(self, name: str, target: Target | None) -> str:
        """Run a task, and describe what it was seen to change. Raises TaskError, CannotInject."""
        if name == tasks.BACKUP:
            await self._back_up()
            return ""
        if target is not None:
            target = by_name(target, self._nemesis.components_hit)
        if name == tasks.FORCE_QUORUM:
            return await self._force_quorum(target)
        if target is not None and name in (tasks.REMOVE, tasks.REPLACE):
            return await self._change_named(name, target)
        status = await self._world.status()
        for size in _sizes(name, len(_planes(status))):
            await self._repeat(self._has_fault_begun, "scale", "--control-planes", str(size))
        return ""

    async def _back_up(self) -> None:
        """Take a backup. The command creates its file, reads the store, and only then writes."""
        reading: list[float] = []

        async def watch(directory: Path) -> None:
            while True:
                if _has_empty_file(directory):
                    reading.append(trio.current_time())
                await trio.sleep(WATCH_SECONDS)

        with tempfile.TemporaryDirectory() as directory:
            try:
                async with open_background() as nursery:
                    nursery.start_soon(watch, Path(directory))
                    await self._k8slite("backup", f"{directory}/backup")
            finally:
                reading = reading or [trio.current_time()]
                self._record_work(reading[0], reading[-1])

    async def _force_quorum(self, survivor: Target | None) -> str:
        status = await self._world.status()
        flags = [f"--survivor=raftkv-{_number(part, status)}" for part in parts_of(survivor)]
        if len(flags) > 1:
            raise CannotInject(f"the survivor must be one control plane, not {survivor}")
        before = _statuses(status).values()
        revision = max((member.get("revision", 0) for member in before), default=0)
        await self._k8slite("repair", "--force-new-quorum", *flags)
        after = await self._led_status()
        # Whatever else happens, a forced quorum makes the revision jump.
        if _leader(after)["revision"] - revision < BUMP_MIN:
            raise CannotInject("the store had a majority, so no new quorum was forced")
        return f"the voters are now {_names(_leader(after)['members'])}"

    async def _change_named(self, name: str, target: Target) -> str:
        status = await self._world.status()
        if any(isinstance(part, Role) for part in parts_of(target)):
            status = await self._led_status()
        numbers = sorted({_number(part, status) for part in parts_of(target)})
        before = _leader(status).get("members", ())
        verb = "remove" if name == tasks.REMOVE else "replace"
        seen = []
        for number in numbers:
            plane = f"control-plane-{number}"
            await self._repeat(self._will_fault_end, verb, plane)
            state = status["components"].get(f"raftkv-{number}", {}).get("state")
            seen.append(f"{verb}d {plane}" + (f", whose member was {state}" if state else ""))
        if not _statuses(status):
            return "; ".join(seen)
        voters = _leader(await self._led_status())["members"]
        for number in numbers:
            own = [id_ for id_ in voters if number_of(id_) == number]
            if len(own) != (name == tasks.REPLACE) or not set(own).isdisjoint(before):
                raise TaskError(f"it reported success, but the voters are {_names(voters)}")
        return "; ".join([*seen, f"the voters are now {_names(voters)}"])

    async def _repeat(self, may_recover: Callable[[], Awaitable[bool]], *words: str) -> None:
        """Run a command until it succeeds, as a change that a fault interrupts can be continued."""
        while True:
            is_passing = await may_recover()
            try:
                return await self._k8slite(*words)
            except TaskError:
                if not (is_passing or await may_recover()):
                    raise
            await trio.sleep(RETRY_SECONDS)

    async def _has_fault_begun(self) -> bool:
        return await has_fault_begun(self._nemesis)

    async def _will_fault_end(self) -> bool:
        await self._nemesis.update()
        faults = self._nemesis.active.values()
        return any(math.isfinite(fault.injection.seconds) for fault in faults)

    async def _led_status(self) -> Status:
        with trio.move_on_after(stretched(LEADER_SECONDS)):
            while not _leader(status := await self._world.status()):
                await trio.sleep(RETRY_SECONDS / 5)
            return status
        raise TaskError("the store has no leader")


def by_name(target: Target, hit: Mapping[str, Sequence[str]]) -> Target:
    """Replace `hit:NAME` with the control planes that the step NAME has hit, if it has hit any."""
    parts: list[Target] = []
    for part in parts_of(target):
        names = hit.get(part.app, ()) if isinstance(part, AppPods) else ()
        components = (name.rpartition("-") for name in names)
        numbers = sorted({int(number) for role, _, number in components if role in CONTROL_ROLES})
        parts += [Named("control-plane", number) for number in numbers] or [part]
    return parse_target(parts)


async def has_fault_begun(nemesis: Nemesis) -> bool:
    if not nemesis.has_struck:
        await nemesis.update()  # a command may have injected one since the last poll
    return nemesis.has_struck


def _has_empty_file(directory: Path) -> bool:
    with contextlib.suppress(FileNotFoundError):  # a finished file is renamed
        return any(file.stat().st_size == 0 for file in directory.iterdir())
    return False


def _statuses(status: Status) -> dict[str, Status]:
    rows = status["components"].items()
    return {name: row["status"] for name, row in rows if row["role"] == "raftkv"}


def _leader(status: Status) -> Status:
    """The status of the store's leader, or {}."""
    leaders = [member for member in _statuses(status).values() if member.get("role") == "leader"]
    return max(leaders, key=lambda member: member["term"], default={})


def _planes(status: Status) -> list[int]:
    servers = (name for name, row in status["components"].items() if row["role"] == "apiserver")
    return [int(name.rpartition("-")[2]) for name in servers]


def _number(target: Target, status: Status) -> int:
    """The number of the control plane that a target means now. Raises CannotInject."""
    numbers = _planes(status)
    if isinstance(target, Role):
        leads = number_of(_leader(status)["id"])
        numbers = [number for number in numbers if (number == leads) == (target.which == "leader")]
    elif isinstance(target, Named):
        numbers = [number for number in numbers if number == target.number]
    else:
        raise CannotInject(f"{target} stands for no control plane")
    if not numbers:
        raise CannotInject(f"there is no {target}")
    return max(numbers)


def _names(ids: list[int]) -> str:
    return ", ".join(f"raftkv-{number_of(id_)} (id {id_})" for id_ in sorted(ids, key=number_of))


def _sizes(name: str, count: int) -> list[int]:
    """The numbers of control planes through which a task takes a cluster of `count`."""
    if name == tasks.ADD and count < CONTROL_PLANES[-1]:
        return [count + 1]
    if name == tasks.REMOVE and count > CONTROL_PLANES[0]:
        return [count - 1]
    if name == tasks.REMOVE or count == 1:
        return [count + 1, count]
    return [count - 1, count]
