"""Carries out the steps of runbooks that stop and start processes, or wait for them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import ExitStack
from typing import Final, assert_never

import trio

from k8slite.cluster.changes.view import Process, View
from k8slite.cluster.runbooks import procedures, steps
from k8slite.cluster.settings.spec import CONTROL_ROLES, Component
from k8slite.cluster.store.runbook import Runbook
from k8slite.cluster.supervision.supervisor import Supervisor
from raftkv.base.starvation import stretched

WAIT_SECONDS: Final = 60.0
ALL_WAITS_SECONDS: Final = 180.0
"""The limit for the waits of one request, which leaves time to answer before the command's own."""
LOOK_AGAIN_SECONDS: Final = 0.2


class Operator:
    """Makes the steps of one request. Components that are still stopped start when it is closed.

    A wait is given up when it cannot succeed, or takes too long. That is no error, because the
    command that waits for the answer judges the cluster itself, and knows the user's timeout.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        observe: Callable[[], Awaitable[View]],
        components: Iterable[Component],
    ) -> None:
        self._supervisor = supervisor
        self._observe = observe
        self._holds: dict[str, ExitStack] = {}
        self._deadline = trio.current_time() + ALL_WAITS_SECONDS
        on_control_plane = any(component.role in CONTROL_ROLES for component in components)
        self._runbook = Runbook(supervisor.layout, supervisor.spec.upstream and on_control_plane)

    def close(self) -> None:
        self._release(list(self._holds))

    async def follow(self, procedure: Iterable[steps.ProcessStep]) -> None:
        await self._runbook.follow_async(procedure, self._carry_out)

    async def start(self, components: Sequence[Component]) -> None:
        """Start stopped components in the order of their dependencies."""
        if not self._runbook.is_printed:  # k8slite's own components wait for each other
            await self.follow([steps.Start(tuple(components))])
            return
        from k8slite.cluster.upstream.etcd_start import starts_with_data

        cluster = self._supervisor.layout, self._supervisor.spec
        with_data = await trio.to_thread.run_sync(starts_with_data, *cluster, components)
        view = await self._observe()
        down = [member.number for member in view.members if member.is_down]
        await self.follow(procedures.startup(components, with_data, down, has_alarm=view.has_alarm))

    def hold(self, names: Iterable[str]) -> None:
        """Keep these components from starting, until a step starts them."""
        for name in names:
            hold = self._holds.setdefault(name, ExitStack())
            hold.enter_context(self._supervisor.children[name].held_dead())

    def _release(self, names: Iterable[str]) -> None:
        for name in names:
            self._holds.pop(name).close()

    async def _carry_out(self, step: steps.ProcessStep) -> str | None:
        match step:
            case steps.Stop():
                await self._stop([component.name for component in step.components], step)
            case steps.KeepDown():
                self.hold(component.name for component in step.components)
            case steps.Start():
                self._release(component.name for component in step.components)
            case steps.StartEtcd() | steps.Join():
                self._release([f"raftkv-{step.number}"])
            case steps.WaitForEtcd():
                result = await self._wait(f"raftkv-{step.number}")
                if result is None and not step.has_alarm and (await self._observe()).has_alarm:
                    return "the member is unhealthy, because etcd has an alarm"
                return result
            case steps.WaitForApiserver():
                return await self._wait(f"apiserver-{step.number}")
            case steps.NotRehearsed():
                pass
            case _:
                assert_never(step)
        return None

    async def _stop(self, names: Sequence[str], step: steps.Stop) -> None:
        children = [self._supervisor.children[name] for name in names]
        self.hold(names)
        async with trio.open_nursery() as nursery:
            for child in children:
                nursery.start_soon(child.end, step.is_graceful)
        for child in children:
            child.former_options = {}
            child.start_afresh()

    async def _wait(self, name: str) -> str | None:
        """Wait until a component is ready. If that is given up, return why."""
        deadline = min(self._deadline, trio.current_time() + stretched(WAIT_SECONDS))
        while not self._supervisor.stopping.is_set():
            view = await self._observe()
            process = next(process for process in view.processes if process.name == name)
            why = view.why_not_ready(process)
            if not why and not process.status.get("promoting"):
                return None
            if _is_hopeless(view, process) or trio.current_time() > deadline:
                self._deadline = trio.current_time()  # the later waits depend on this one
                return f"this wait was given up, because {why or 'it took too long'}"
            await trio.sleep(LOOK_AGAIN_SECONDS)
        return "the cluster was stopped"


def _is_hopeless(view: View, process: Process) -> bool:
    """Whether a component cannot become ready until the user or the end of a fault helps it."""

    def has_failed(other: Process) -> bool:
        return other.is_down or other.lost or other.state == "crashed"

    voters = view.likely_voters
    has_quorum = 2 * sum(not has_failed(voter) for voter in voters) > len(voters)
    own_member = [member for member in view.members if member.number == process.number]
    return not has_quorum or any(map(has_failed, [process, *own_member]))
