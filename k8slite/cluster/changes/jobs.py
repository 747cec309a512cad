"""Implements the jobs that change a cluster. See `processes/protocol.py` for their meaning."""

from __future__ import annotations

import functools
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Final

from k8slite.cluster.control_socket.messages import Json
from k8slite.cluster.control_socket.requests import (
    ForceQuorumWithout,
    MoveEtcdLeader,
    RemoveEtcdMember,
    RestoreSnapshotWithout,
    SaveEtcdSnapshot,
)
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.nodes.system_pods import withdraw_stale_pods
from k8slite.cluster.processes.protocol import (
    AddNodes,
    ExtendNetwork,
    MakeCertificates,
    RemoveSurplus,
    Survey,
    SurveyStore,
)
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout

if TYPE_CHECKING:
    from k8slite.cluster.components.context import Context, Jobs
    from k8slite.cluster.store.interface import StoreData
    from k8slite.cluster.upstream.etcd_members import EtcdMembers
from raftkv.base.linux.mounts import remove_tree

_NUMBERED: Final = re.compile(r"(raftkv|node)-([1-9]\d*)(\.old)?")


def _certificates(context: Context, job: MakeCertificates) -> None:
    from k8slite.cluster.identity.certificates import identities_of
    from k8slite.cluster.identity.pki import make_pki

    distribution_of(context.spec).make_credentials(context.layout, context.place)
    make_pki(context.layout.pki, identities_of(context.spec, context.place))


def _add_nodes(context: Context, job: AddNodes) -> dict[str, str]:
    from k8slite.network import namespaces, removal, topology
    from k8slite.network.addresses import namespace_name

    spec, place = context.spec, context.place
    switch = topology.Switch(**job.switch)
    nodes = []
    new = [n for n in spec.node_numbers if n >= job.first and n not in job.connected]
    for number in (n for n in spec.node_numbers if n not in new):
        netns = namespaces.path_of(namespace_name(switch.cluster, spec.node_name(number)))
        four, _, six = place.pod_cidr(number).partition(",")
        first = place.node_address(number)
        second = place.second_node_address(number)
        nodes.append(topology.NodeNetwork(switch.cluster, number, netns, first, four, second, six))
    for number in new:
        name = spec.node_name(number)
        removal.delete_node(switch.cluster, number, name)  # from an attempt that failed
        node = topology.create_node(
            switch,
            number,
            place.pod_cidr(number),
            name=name,
            others=nodes,
            cluster_cidr=place.cluster_cidr,
            service_cidrs=place.service_cidr.split(","),
            pod_network=spec.has_pod_network,
        )
        nodes.append(node)
    return {spec.node_name(node.index): node.netns for node in nodes}


def _extend_network(context: Context, job: ExtendNetwork) -> None:
    from k8slite.network.topology import Switch

    distribution_of(context.spec).connect(Switch(**job.switch), context.place)


def surplus(layout: Layout, spec: ClusterSpec) -> list[Path]:
    """The directories of members and nodes that the cluster no longer has."""
    members = spec.member_numbers
    nodes = spec.node_numbers
    return [
        parent / name
        for parent, wanted in ((layout.data(""), {0, *members}), (layout.nodes, {0, *nodes}))
        for name in sorted(os.listdir(parent))
        if _number_of(name, spec if parent == layout.nodes else None) not in wanted
    ]


def _number_of(name: str, spec: ClusterSpec | None) -> int:
    """The number of a member's directory or, with a spec, a node's; 0 for other files."""
    if spec and (number := spec.named_nodes().get(name)):
        return number
    return int(match[2]) if (match := _NUMBERED.fullmatch(name)) else 0


def _remove_surplus(context: Context, job: RemoveSurplus) -> None:
    from k8slite.cluster.changes.node_data import keep_data, list_volumes
    from k8slite.kubelet.cleanup import cleanup

    layout, spec = context.layout, context.spec
    withdraw_stale_pods(layout, spec)
    volumes = functools.cache(lambda: list_volumes(context))
    for path in surplus(layout, spec):
        if path.parent == layout.nodes:
            cleanup(path)
            keep_data(layout, path.name, volumes)
            if spec.bridged:
                from k8slite.network.removal import delete_node

                delete_node(layout.network(spec.name), _number_of(path.name, spec), path.name)
        if path.is_dir() and not path.is_symlink():
            remove_tree(path)
        else:
            path.unlink()


def _store(context: Context) -> StoreData:
    return distribution_of(context.spec).store_data(context.layout)


def _survey_store(context: Context, job: SurveyStore) -> Survey:
    from k8slite.cluster.store.recovery import survey

    return Survey(survey(context.layout, context.spec, store=_store(context)).outage)


def _force_quorum(context: Context, job: ForceQuorumWithout) -> Json:
    from k8slite.cluster.store.recovery import force_quorum

    return force_quorum(context.layout, context.spec, job.down, _store(context))


def _restore_snapshot(context: Context, job: RestoreSnapshotWithout) -> Json:
    from k8slite.cluster.store.snapshots import restore_snapshot

    own = context.layout, context.spec, _store(context)
    return restore_snapshot(*own, Path(job.path), job.down, job.cut_off)


def _etcd(context: Context) -> EtcdMembers:
    from k8slite.cluster.upstream.etcd_members import EtcdMembers

    return EtcdMembers(context.layout, context.spec)


JOBS: Final[Jobs] = {
    MoveEtcdLeader: lambda context, job: _etcd(context).move_leader(job.member_id),
    RemoveEtcdMember: lambda context, job: _etcd(context).remove(job.member_id),
    SaveEtcdSnapshot: lambda context, job: _etcd(context).save_snapshot(Path(job.path)),
    ExtendNetwork: _extend_network,
    MakeCertificates: _certificates,
    AddNodes: _add_nodes,
    RemoveSurplus: _remove_surplus,
    SurveyStore: _survey_store,
    ForceQuorumWithout: _force_quorum,
    RestoreSnapshotWithout: _restore_snapshot,
}
