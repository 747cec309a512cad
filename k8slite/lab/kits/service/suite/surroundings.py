"""Reads the budgets, the routes and the other Services, which decide what a test can show."""

from __future__ import annotations

import attrs

from k8slite.api import meta
from k8slite.api.kinds import ENDPOINT_SLICES, NODES, POD_DISRUPTION_BUDGETS, PODS
from k8slite.api.status import ApiError
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.kits.service.suite.scenarios import Deployed
from k8slite.lab.objects.draining import is_drained
from k8slite.lab.objects.hooks import events_of
from k8slite.lab.objects.routes import GATEWAYS, ROUTE_KINDS, Route, routes_to
from k8slite.lab.objects.startup import list_all
from k8slite.lab.runner.observers.availability import SERVICE_NAME, SLICES, ZONE
from k8slite.lab.targets.places import nodes_to_hit
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.world import World, WorldError


async def read_routes(service: str, client: Client) -> list[Route]:
    """List the routes to a Service. Raises REQUEST_ERRORS."""
    objects = []
    for kind in (*ROUTE_KINDS, GATEWAYS):
        try:
            listed = (await client.list(kind)).items
        except ApiError as error:
            if error.code != 404:  # the Gateway API need not be installed
                raise
        else:
            objects += [
                {**obj, "apiVersion": kind.api_version, "kind": kind.kind} for obj in listed
            ]
    return routes_to(service, objects)


async def with_surroundings(deployed: Deployed, world: World) -> Deployed:
    """Fill in `budgets`, `neighbors`, `hooks` and `lone_node`. Raises WorldError."""
    try:
        async with world.open_api(2) as client:
            budgets = (await client.list(POD_DISRUPTION_BUDGETS)).items
            pods = PodInfo.of((await client.list(PODS)).items)
            nodes = (await client.list(NODES)).items
            slices = (await client.list(ENDPOINT_SLICES, labels=SLICES["labels"])).items
            workloads = await list_all(client, ["deployments.apps", "statefulsets.apps"])
    except REQUEST_ERRORS as error:
        raise WorldError(f"the cluster cannot be read: {error}") from error
    services: dict[tuple[str, str], list[str]] = {}
    for part in slices:
        services.setdefault((meta.namespace(part), meta.labels(part)[SERVICE_NAME]), []).extend(
            endpoint.get("nodeName", "")
            for endpoint in part.get("endpoints") or ()
            if endpoint.get("conditions", {}).get("ready") is not False
        )
    zones = {meta.name(node): meta.labels(node).get(ZONE, "") for node in nodes}
    own = [pod.node for pod in deployed.own.pods]
    node = nodes_to_hit(zones, own, services.values(), whole_zone=False)
    zone = nodes_to_hit(zones, own, services.values(), whole_zone=True)
    neighbors = [pod for pod in pods if pod not in deployed.own.pods]
    return attrs.evolve(
        deployed,
        neighbors=list(filter(is_drained, neighbors)),
        hooks=list(filter(events_of, workloads)),
        budgets=budgets,
        lone_node=node[0] if node and node == zone else "",
    )
