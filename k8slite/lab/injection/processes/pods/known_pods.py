"""Tracks pods for the injector, from the API and from kubelets that start containers."""

from __future__ import annotations

from collections.abc import Sequence

from k8slite.api.meta import Obj
from k8slite.client.informer import Informer
from k8slite.lab.injection.processes.pods.aiming import ips_of
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import as_on_node, uid_on_node


class KnownPods:
    """The informer's pods, with the addresses that kubelets have not yet written to the API.

    A static pod has the UID that its kubelet uses, not that of its mirror pod.
    """

    def __init__(self, informer: Informer) -> None:
        self.nodes: Sequence[Obj] = ()
        """The Node objects, which only selectors for the labels of nodes need."""
        self._informer = informer
        self._starting: dict[str, Obj] = {}
        """The pods that kubelets have announced as starting, by uid."""
        informer.add_handler(self._changed)

    def all(self) -> list[PodInfo]:
        pods = {pod["metadata"]["uid"]: pod for pod in map(as_on_node, self._informer.list())}
        for uid, told in self._starting.items():
            pods[uid] = _merged(pods.get(uid), told)
        return PodInfo.of(pods.values(), self.nodes)

    def starts(self, pod: Obj, ips: Sequence[str]) -> PodInfo:
        """Record a starting pod's IPs. `pod` has little more than its name, labels and node."""
        meta = pod["metadata"]
        told = {**pod, "status": {"podIPs": [{"ip": ip} for ip in ips]}}
        known = self._informer.get(f"{meta['namespace']}/{meta['name']}")
        known = as_on_node(known) if known and uid_on_node(known) == meta["uid"] else None
        # An address has one owner, which also limits the number of entries.
        self._starting = {u: p for u, p in self._starting.items() if ips_of(p) != list(ips)}
        if ips and (known is None or ips_of(known) != list(ips)):
            self._starting[meta["uid"]] = told
        return PodInfo.of([_merged(known, told)], self.nodes)[0]

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        if old is not None and (new is None or uid_on_node(new) != uid_on_node(old)):
            self._starting.pop(uid_on_node(old), None)
        told = self._starting.get(uid_on_node(new)) if new is not None else None
        if new is not None and told is not None and ips_of(new) == ips_of(told):
            del self._starting[uid_on_node(new)]


def _merged(known: Obj | None, told: Obj) -> Obj:
    pod = known or told
    spec = {**pod["spec"], "nodeName": told["spec"]["nodeName"]}
    return {**pod, "spec": spec, "status": {**pod.get("status", {}), **told["status"]}}
