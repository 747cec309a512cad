"""Asks a member for its role and settings, through a client beside its pod."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal

import attrs
import trio

from k8slite.lab.engines import directories
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.application.pool import ENVIRONMENT, unrecorded_pool
from k8slite.lab.workloads.application.program import Silence
from k8slite.lab.workloads.application.protocol import Answer, Nonsense, Operation, leader
from k8slite.lab.world import Launcher, RunsClients
from raftkv.base.nursery import open_background
from raftkv.base.python import module_command

ANSWER_SECONDS: Final = 10.0


@attrs.frozen
class Status:
    """A server's answer to the operation `status`."""

    role: Literal["primary", "replica", "peer", "witness", "monitor", "denied"]
    """A peer's cluster has no primary until a client creates some data. A witness votes, but holds
    no data. A monitor is the engine's `Monitor`."""
    error: str = ""
    """Why the login was denied, or why the role is uncertain."""
    address: str = ""
    """The server's own end of the connection, if it can tell."""
    hostname: str = ""
    replicates: bool = True
    """False for a replica that is not connected to a primary."""
    sharded: bool = False
    settings: Mapping[str, str] = attrs.Factory(dict)
    databases: Sequence[str] = ()
    groups: Sequence[Mapping[str, str]] = ()
    """The databases that a monitor watches, which `Monitor.watch_of` reads."""
    directory: str = ""
    """The data directory, if the server tells it."""
    source: str = ""
    """The host that a replica follows, if it tells."""
    lineage: str = ""
    """An ID that a replica shares with its primary, such as a system identifier."""


def _read_status(value: Any) -> Status:
    try:
        return Status(**value)
    except TypeError:
        raise Nonsense('the answer needs a "value" with the server\'s "role"') from None


STATUS: Final = Operation("status", returns=_read_status)
LEADER: Final = Operation("leader", returns=leader)


class Probe:
    """Runs one client program beside a pod, outside of any history. Close it afterwards."""

    def __init__(self, launcher: Launcher, env: Mapping[str, str], nursery: trio.Nursery) -> None:
        names = {"K8SLITE_WORKLOAD": "set", "K8SLITE_LOAD": "k8slite-probe"}
        environment = {**ENVIRONMENT, **names, **env}
        self._pool = unrecorded_pool(launcher, nursery, environment, ANSWER_SECONDS)
        self._last = Answer("fail", error="the load has ended")
        self._is_retired = False

    def retire(self) -> None:
        """Keep the last answer about the leader, as the load is about to delete its data."""
        self._is_retired = True

    async def ask(self, pod: PodInfo, operation: Operation = STATUS) -> Answer:
        self._pool.place([pod])
        client = self._pool.direct(pod.key)
        answer = (await self._pool.peek(client, operation)).answer
        if (trouble := client.trouble) and not isinstance(trouble, Silence):
            return answer._replace(error=f"the client {trouble} (hint: {trouble.hint})")
        return answer

    async def ask_if_leader(self, pod: PodInfo) -> Answer:
        """Send the operation `leader`. The value of a success says whether this pod leads."""
        answer = await self.ask(pod, LEADER)
        if isinstance(answer.value, str):
            leads = bool(self._pool.pods_named(answer.value))
            answer = answer._replace(value=leads, error=f"it says that {answer.value} leads")
        if not self._is_retired:
            self._last = answer
        return self._last

    async def aclose(self) -> None:
        await self._pool.aclose()


async def ask_once(
    launcher: Launcher, env: Mapping[str, str], pod: PodInfo, operation: Operation
) -> Answer:
    async with (
        open_background() as nursery,
        contextlib.aclosing(Probe(launcher, env, nursery)) as probe,
    ):
        return await probe.ask(pod, operation)


async def data_directories(world: object, pod: PodInfo, port: int) -> Sequence[str]:
    """Where the process that listens on a pod's port keeps its data and log, if that is seen."""
    if not isinstance(world, RunsClients):
        return ()
    launcher = await world.launcher(tuple(module_command(directories.__name__)), "", ".")
    answer = await ask_once(launcher, {}, pod, Operation("directories", port, returns=list))
    return answer.value or ()
