"""Runs controllers, a scheduler and fake nodes in the process of envtest's API server."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final, NamedTuple

import attrs

from k8slite.apiserver.config import ApiserverConfig
from k8slite.apiserver.server import Apiserver
from k8slite.cloud.volumes import LocalVolumes
from k8slite.cluster.settings.spec import ClusterSpec, Component, components
from k8slite.cluster.state.layout import Layout
from k8slite.controllers.manager import ControllerManagerConfig, open_controller_manager
from k8slite.controllers.table import selected
from k8slite.lab.injection.processes.faulty_host import FaultyHost
from k8slite.lab.worlds.light.components import (
    OPENERS,
    LightContext,
    inner_addresses,
    serve_components,
)
from k8slite.lab.worlds.light.network import LightNet
from k8slite.lab.worlds.light.process import place_of

ALL: Final = ("all", "1", "true")


class Choice(NamedTuple):
    """The controllers and the number of fake nodes to run beside the API server.

    `controllers` has the syntax of `k8slite up --controllers`. If there are nodes, a scheduler runs
    too.
    """

    controllers: tuple[str, ...]
    nodes: int


def read_choice(controllers: str, nodes: str) -> Choice:
    """Parse the environment variables that select controllers and nodes.

    By default, there is a node only if all controllers are enabled. Raises ValueError.
    """
    is_all = controllers.lower() in ALL
    names = ("*",) if is_all else tuple(name.strip() for name in controllers.split(","))
    try:
        selected(names)
    except ValueError as error:
        raise ValueError(f"K8SLITE_ENVTEST_CONTROLLERS must be `all` or a list: {error}") from None
    if nodes and not nodes.isdecimal():
        raise ValueError(f"K8SLITE_ENVTEST_NODES must be a number, not {nodes!r}")
    return Choice(names, int(nodes) if nodes else int("*" in names))


@asynccontextmanager
async def open_with_controllers(
    config: ApiserverConfig, choice: Choice, root_ca: str, directory: Path
) -> AsyncIterator[Apiserver]:
    """Open an API server and the chosen components, keeping their files under `directory`."""
    spec = ClusterSpec(
        name="envtest", control_planes=1, nodes=choice.nodes, runtime="fake", proxy="none"
    )
    layout = Layout(directory / "k8slite")
    place = place_of(spec, config.listen[0].port)
    host = FaultyHost()
    host.net = LightNet(inner_addresses(spec, place))
    manager = Component("controller-manager", 1)
    context = LightContext(manager, spec, place, layout, host, secret=secrets.token_hex(16))
    controllers = ControllerManagerConfig(
        client=context.client(manager.role),
        identity=manager.name,
        leader_elect=False,
        controllers=choice.controllers,
        root_ca=root_ca,
        volumes=LocalVolumes(layout.volumes),
    )
    layout.volumes.mkdir(parents=True, exist_ok=True)
    config = attrs.evolve(config, allow_loopback_endpoints=True)  # where fake pods are
    async with AsyncExitStack() as stack:
        server = await stack.enter_async_context(serve_components(context, config))
        await stack.enter_async_context(open_controller_manager(controllers, host))
        for each in components(spec) if choice.nodes else ():
            if each.role in ("scheduler", "kubelet", "fleet"):
                opening = OPENERS[each.role](attrs.evolve(context, component=each))
                await stack.enter_async_context(opening)
        yield server
