"""Short jobs that run in a forked process of their own, since they need the modules of components.

`processes/protocol.py` says what each job does.
"""

from __future__ import annotations

import logging
import socket
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.changes import jobs as changes
from k8slite.cluster.components.context import Context, Jobs
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.processes.protocol import (
    ClaimEtcd,
    ClaimPluginStore,
    Clean,
    MakeNetwork,
    Network,
    PowerOff,
    Publish,
    RefuseEgress,
    WaitReady,
)

log = logging.getLogger(__name__)

BACKLOG: Final = 1024


def _etcd(context: Context, job: ClaimEtcd) -> None:
    from k8slite.cluster.store.etcd import claim_objects

    claim_objects(context.spec, context.layout)


def _plugin_store(context: Context, job: ClaimPluginStore) -> None:
    from k8slite.cluster.store.plugin import claim_store

    claim_store(context.spec, context.layout)


def _network(context: Context, job: MakeNetwork) -> Network:
    from k8slite.cluster.egress.blocking import block_egress
    from k8slite.network import namespaces, removal, topology
    from k8slite.network.addresses import namespace_name
    from k8slite.network.egress import egress_unavailable_reason, open_egress
    from k8slite.network.firewall import check_host_is_reached
    from k8slite.network.netlink import Rtnl
    from raftkv.base.linux.netns import HERE, NetnsThread

    spec, place = context.spec, context.place
    cluster = context.layout.network(spec.name)
    machine = ""
    outside: NetnsThread | None = None
    if spec.user_namespace:
        outside = None if egress_unavailable_reason() else NetnsThread(HERE)
        namespaces.leave()  # new namespaces belong to ours, to which we return
    removal.delete_cluster(cluster)  # from an interrupted attempt
    if spec.user_namespace:
        machine = namespaces.keep_own(namespace_name(cluster, "machine"))
        with Rtnl() as links:
            links.set_up("lo")  # or else jobs could not reach the API servers' own addresses here
        # As a router it reports at once that other machines are unreachable, if it has no way out.
        namespaces.set_sysctls(None, {"ipv4/ip_forward": "1"})
    switch = topology.create_switch(cluster, place.subnet)
    is_filtered = spec.blocks_egress and block_egress(cluster, spec, place)
    pods = place.cluster_cidr
    services = place.service_cidr.split(",")
    inner = [cidr for cidr in (*pods.split(","), *services) if ":" not in cidr]
    try:
        if outside is not None:
            open_egress(machine, inner, outside)
        elif not egress_unavailable_reason():
            switch = topology.connect_switch(switch, inner)
    except OSError as error:  # the cluster works without it
        log.warning("pods do not reach other machines: %s", error)
    distribution_of(spec).connect(switch, place)
    if spec.user_namespace:
        with socket.create_server((switch.host_address, place.port), backlog=BACKLOG) as api:
            (asker,) = context.descriptors
            with socket.socket(fileno=asker) as channel:
                socket.send_fds(channel, [b"0"], [api.fileno()])
    nodes: list[topology.NodeNetwork] = []
    for number in spec.node_numbers:
        pod_cidr = place.pod_cidr(number)
        node = topology.create_node(
            switch,
            number,
            pod_cidr,
            name=spec.node_name(number),
            others=nodes,
            cluster_cidr=pods,
            service_cidrs=services,
            pod_network=spec.has_pod_network,
        )
        nodes.append(node)
    if nodes and not spec.user_namespace:
        check_host_is_reached(switch, nodes[0].netns, place.apiserver_for_nodes(1).port)
    netns = {spec.node_name(node.index): node.netns for node in nodes}
    return Network(netns, machine, attrs.asdict(switch), is_filtered)


async def _wait_ready(context: Context, expected: int) -> None:
    from k8slite.api.kinds import NODES, SERVICE_ACCOUNTS
    from k8slite.api.meta import get_condition
    from k8slite.api.status import ApiError
    from k8slite.client.client import open_client
    from k8slite.client.errors import ClientError
    from k8slite.cluster.health.nodes import waits_for_network
    from k8slite.cluster.health.probe import TAINTS
    from k8slite.cluster.nodes.add_ons import publish_api_address, publish_ranges

    if endpoint := context.spec.endpoint:
        from k8slite.cluster.health.endpoint import wait_for_endpoint

        await wait_for_endpoint(context, endpoint)
    # With a selection of controllers, the one that removes these taints may not run.
    taints = () if context.spec.controllers else TAINTS
    authority = await trio.Path(context.layout.pki / "ca.crt").read_bytes()
    told = ""
    tell_from = trio.current_time() + QUIET_SECONDS
    async with open_client(context.client("admin"), context.host) as client:
        while True:
            try:
                nodes = (await client.list(NODES)).items
                conditions = [(node, get_condition(node, "Ready") or {}) for node in nodes]
                late = [(node, c) for node, c in conditions if c.get("status") != "True"]
                late += [
                    (node, {"message": f"it still has the taint {taint}"})
                    for node, c in conditions
                    if c.get("status") == "True" and (taint := _first_taint(node, taints))
                ]
                late = [(node, c) for node, c in late if not waits_for_network(node)]
                if len(nodes) - len(late) >= expected:
                    await client.get(SERVICE_ACCOUNTS, "default", "default")
                    if context.spec.disable_default_cni:
                        await publish_ranges(client, context.spec, context.place)
                    await publish_api_address(client, context.spec, authority)
                    return
                why = f"{len(nodes) - len(late)} of {expected} nodes are ready"
                for node, condition in late[:1]:
                    why += f"; {node['metadata']['name']}: {condition.get('message', 'no status')}"
            except (ApiError, ClientError) as error:
                why = str(error)
            if why != told and trio.current_time() >= tell_from:
                log.warning("%s", told := why)  # `up` shows it: see waiting.py
            # Listing thousands of nodes is expensive for the API server, so poll less often.
            await trio.sleep(READY_POLL_SECONDS * max(1.0, context.spec.nodes / 100))


def _first_taint(node: dict[str, Any], keys: tuple[str, ...]) -> str:
    present = (taint["key"] for taint in node.get("spec", {}).get("taints") or ())
    return next((key for key in present if key in keys), "")


READY_POLL_SECONDS: Final = 0.05
QUIET_SECONDS: Final = 3.0
"""For how long after the start it is normal that nodes are not ready."""


def _clean(context: Context, job: Clean) -> None:
    from k8slite.cluster.launcher.cleanup import clean_network, clean_nodes

    clean_nodes(context.layout)
    clean_network(context.layout.network(context.spec.name))


def _publish(context: Context, job: Publish) -> None:
    from k8slite.cluster.nodes.publishing import relay_ports

    trio.run(relay_ports, context)


def _refuse_egress(context: Context, job: RefuseEgress) -> None:
    from k8slite.cluster.egress.refusing import refuse_egress

    refuse_egress(context)


def _power_off(context: Context, job: PowerOff) -> None:
    from k8slite.cluster.nodes.reboot import power_off

    power_off(context, job.node)


JOBS: Final[Jobs] = {
    Publish: _publish,
    RefuseEgress: _refuse_egress,
    ClaimEtcd: _etcd,
    ClaimPluginStore: _plugin_store,
    MakeNetwork: _network,
    WaitReady: lambda context, job: trio.run(_wait_ready, context, job.nodes),
    PowerOff: _power_off,
    Clean: _clean,
    **changes.JOBS,
}
