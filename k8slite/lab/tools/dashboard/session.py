"""Runs a dashboard: the observers, the load and the server, until it is told to end."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import AsyncIterator, Sequence
from typing import Final

import attrs
import trio

from k8slite.cluster.options.description import values_of
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.settings.up_options import Use, options_with
from k8slite.cluster.state.layout import Layout
from k8slite.grammar.fields import Invalid
from k8slite.lab.journal import JournalWriter
from k8slite.lab.objects.client import ObjectClient
from k8slite.lab.runner.nemesis import Nemesis, open_nemesis
from k8slite.lab.runner.observers import open_observers
from k8slite.lab.runner.secrets import reading_secrets
from k8slite.lab.runner.setup import set_up
from k8slite.lab.scenario.passwords import passwords_of
from k8slite.lab.scenario.values import Scenario, WantedCluster
from k8slite.lab.tools.dashboard.feed import Feed
from k8slite.lab.tools.dashboard.loading import Loading
from k8slite.lab.tools.dashboard.routes import Routes
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.loads import open_clients
from k8slite.lab.workloads.workload import Workload
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes.world import open_process_world
from raftkv.base.host import Address
from raftkv.base.http import server
from raftkv.base.nursery import open_background

LOOPBACK: Final = "127.0.0.1"
LOOK_SECONDS: Final = 0.25


@attrs.frozen
class Dashboard:
    """A dashboard that is serving. `url` includes the token."""

    url: str
    nemesis: Nemesis


@contextlib.asynccontextmanager
async def open_dashboard(
    layout: Layout,
    loads: Sequence[Workload],
    *,
    port: int = 0,
    named: str = "",
    scenario: Scenario | None = None,
    all_addresses: bool = False,
) -> AsyncIterator[Dashboard]:
    """Serve the dashboard of a running cluster during the block, and then heal its faults.

    `named` is the `--name` in the commands that it shows. A `scenario` is set up, and its
    applications and loads are added; its steps are left to the user. Raises OSError if the port is
    taken, and WorldError if a Service of `loads` is missing or the cluster stops.
    """
    async with contextlib.AsyncExitStack() as stack:
        world = stack.enter_context(open_process_world(layout))
        journal = JournalWriter(None, trio.current_time)
        feed = Feed()
        journal.listeners.append(feed.add)
        template = _template(world.spec, loads, scenario)
        journal.passwords = passwords_of(template)
        await stack.enter_async_context(reading_secrets(world, journal))
        loads = template.load or ()
        try:  # so that a wrong name of a Service is refused before the start
            async with world.open_api() as client:
                await set_up(template, world, ObjectClient(client), journal)
            async with open_clients(loads, world, journal, 0, template.directory, template.apps):
                pass
        except (Invalid, NotReady) as error:
            raise WorldError(getattr(error, "message", str(error))) from None
        listener = await world.host.net.listen(
            Address("0.0.0.0" if all_addresses else LOOPBACK, port)
        )
        async with (
            contextlib.aclosing(listener),
            open_observers(world, journal) as observers,
            open_background() as nursery,
            # Its faults are healed before the load ends, which needs the cluster to clean up.
            open_nemesis(world, journal, secrets.randbits(32)) as nemesis,
        ):
            await observers.follow(template.apps)
            nemesis.find_pods = observers.resolve
            loading = Loading(world, journal, observers, feed)
            routes = Routes(
                token=secrets.token_urlsafe(24),
                cluster=world.spec.name,
                named=named,
                feed=feed,
                nemesis=nemesis,
                now=journal.now,
                sampled_at=lambda: observers.sampled_at,
                template=template,
                check=loading.check,
                passwords=journal.passwords,
            )
            nursery.start_soon(server.serve, listener, routes.handle)
            nursery.start_soon(_fail_when_stopped, layout, world.spec.name)
            nursery.start_soon(loading.run, loads, template)
            yield Dashboard(
                f"http://{LOOPBACK}:{listener.address.port}/?token={routes.token}", nemesis
            )


def _template(spec: ClusterSpec, loads: Sequence[Workload], given: Scenario | None) -> Scenario:
    left_out = options_with(Use.NOT_RECORDED)
    if spec.runtime not in ("fake", "process"):  # another machine may choose otherwise
        left_out += ("runtime", "proxy")
    cluster = WantedCluster(
        **{o: value for o, value in values_of(spec).items() if o not in left_out}
    )
    description = f"Recorded in the dashboard of the cluster {spec.name}"
    given = given or Scenario(steps=())
    own = given.load or ()
    added = (load for load in loads if all(load.name != each.name for each in own))
    return attrs.evolve(
        given,
        name="recorded",
        description=description,
        cluster=cluster,
        load=(*own, *added) or None,
        steps=(),
        expect=(),
    )


async def _fail_when_stopped(layout: Layout, name: str) -> None:
    while layout.is_running():
        await trio.sleep(LOOK_SECONDS)
    raise WorldError(f"cluster {name!r} has stopped")
