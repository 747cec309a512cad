"""Counts pods by topology domain, updated with each pod (pure).

Pod affinity and topology spread ask two questions for every pod: how many matching pods are in each
domain (`count`), and which affinity terms existing pods have (`holders`). The answers come from
these counts, without looking at all pods. Changes of node labels, nodes or namespaces clear the
counts, and they are recomputed when needed, from an index of the pods by label and by owner.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from itertools import chain

from attrs import define, evolve, field, frozen

from k8slite.api.selectors import LabelSelector, from_map
from k8slite.client.selector_index import LabelIndex, SelectorIndex
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.terms import Choice, Spaces, Term

COUNTS_MAX = 128
OWNERS_MAX = 1024
"""The most selections and controllers with cached counts. The least recently used are dropped."""


@define(eq=False)
class PodCount:
    """The number of matching pods in each topology domain, for one topology key.

    `places` holds all domains of participating nodes, including those without pods. `levels` is the
    number of domains for each pod count. `everywhere` says whether all nodes have the label.
    """

    topology_key: str
    choice: Choice
    some: NodeFilter | None = None
    places: dict[str, int] = field(factory=dict)
    levels: dict[int, int] = field(factory=dict)
    total: int = 0
    everywhere: bool = True

    @property
    def least(self) -> int:
        """The lowest number of pods in a domain."""
        return min(self.levels, default=0)

    def open(self, place: str) -> None:
        """Add a domain."""
        if place not in self.places:
            self.places[place] = 0
            self.levels[0] = self.levels.get(0, 0) + 1

    def add(self, node: NodeInfo, number: int) -> None:
        place = node.labels.get(self.topology_key)
        if place is None or (self.some is not None and not self.some.takes_part(node)):
            return
        before = self.places[place]
        self.places[place] = now = before + number
        levels = self.levels
        if levels[before] == 1:
            del levels[before]
        else:
            levels[before] -= 1
        levels[now] = levels.get(now, 0) + 1
        self.total += number


@frozen
class NodeFilter:
    """Restricts a count to some nodes.

    `said` is equal for equal restrictions. `by_taints` says whether it depends on taints.
    """

    said: Hashable
    takes_part: Callable[[NodeInfo], bool] = field(eq=False)
    by_taints: bool = False


Question = tuple[str, Choice, NodeFilter | None]
Placed = tuple[NodeInfo, str]
"""A node, and the uid of a pod on it."""


def _without_pods(
    topology_key: str, choice: Choice, nodes: Iterable[NodeInfo], some: NodeFilter | None
) -> PodCount:
    found = PodCount(topology_key, choice, some)
    for node in nodes:
        place = node.labels.get(topology_key)
        if place is None:
            found.everywhere = False
        elif some is None or some.takes_part(node):
            found.open(place)
    return found


class Counters:
    """The cluster-wide pod counts. Methods take the current nodes in case they must recount."""

    def __init__(self) -> None:
        self.images: dict[str, int] = {}
        """The number of nodes that have each image."""
        self.soft_tainted = 0
        """The number of nodes with a PreferNoSchedule taint."""
        self.spaces: dict[str, dict[str, str]] = {}
        self.services: dict[str, dict[str, LabelSelector]] = {}
        """The selectors of the Services in each namespace."""
        self._selectors: SelectorIndex[tuple[str, str]] = SelectorIndex()
        self.claims: dict[str, int] = {}
        """The number of pods that use each PersistentVolumeClaim."""
        self._counts: dict[Question, PodCount] = {}
        self._questions: SelectorIndex[Question] = SelectorIndex()
        """The keys of `_counts`, in one scope, since a choice may span namespaces."""
        self._owned: dict[str, dict[Question, PodCount]] = {}
        """Counts for the pods of one controller, by its uid."""
        self._holders: dict[Term, dict[str, int]] | None = None
        self._terms: SelectorIndex[Term] = SelectorIndex()
        """The keys of `_holders`, likewise."""
        self._by_label: LabelIndex[Placed] | None = None
        """Built when first needed, since most pods are counted by their owner."""
        self._by_owner: dict[str, dict[Placed, None]] = {}
        self._domains: dict[tuple[str, NodeFilter | None], PodCount] = {}
        """Counts without any pods, from which new counts are copied."""
        self._labelled: dict[tuple[str, ...], bool] = {}
        self._by_taints = False
        """Whether a count depends on taints."""

    def clear(self) -> None:
        """Clear the counts after a change of nodes or namespaces."""
        self._counts.clear()
        self._questions = SelectorIndex()
        self._owned.clear()
        self._domains.clear()
        self._holders = None
        self._labelled.clear()
        self._by_taints = False

    def taints_changed(self) -> None:
        """Invalidate the counts if any of them depend on node taints."""
        if self._by_taints:
            self.clear()
        self._by_taints = False

    def count_images(self, images: Iterable[str], number: int) -> None:
        """Record that a node gained (1) or lost (-1) these images."""
        for image in images:
            self.images[image] = self.images.get(image, 0) + number
            if not self.images[image]:
                del self.images[image]

    def count_claims(self, claims: Iterable[str], number: int) -> None:
        """Record that a pod with these claims was added to (1) or removed from (-1) a node."""
        for claim in claims:
            self.claims[claim] = self.claims.get(claim, 0) + number
            if not self.claims[claim]:
                del self.claims[claim]

    def set_space(self, name: str, labels: dict[str, str] | None) -> None:
        """Set a namespace's labels, or forget a deleted namespace if they are None."""
        if self.spaces.get(name) == labels:
            return
        if labels is None:
            self.spaces.pop(name, None)
        else:
            self.spaces[name] = labels
        self.clear()

    def set_service(self, namespace: str, name: str, selector: dict[str, str] | None) -> None:
        """Set a Service's selector; None or empty: it selects no pods."""
        here = self.services.setdefault(namespace, {})
        here.pop(name, None)
        self._selectors.remove((namespace, name))
        if selector:
            here[name] = from_map(selector)
            self._selectors.put((namespace, name), namespace, here[name])

    def services_of(self, pod: PodInfo) -> list[LabelSelector]:
        """Return the selectors of the Services that select a pod."""
        found = self._selectors.selecting(pod.namespace, pod.labels)
        return [self.services[namespace][name] for namespace, name in found]

    def changed(self, node: NodeInfo, pod: PodInfo, number: int) -> None:
        """Record that a pod was added to (1) or removed from (-1) a node, which need not exist."""
        self._index((node, pod.uid), pod, number)
        if node.node is None:
            return
        for question in self._questions.selecting("", pod.labels) if self._counts else ():
            count = self._counts[question]
            if count.choice.matches(pod, self.spaces):
                count.add(node, number)
        for count in self._owned.get(pod.owner, {}).values():
            if count.choice.matches(pod, self.spaces):
                count.add(node, number)
        if pod.terms and self._holders is not None:
            self._hold(self._holders, node, pod, number)

    def _index(self, placed: Placed, pod: PodInfo, number: int) -> None:
        if number > 0:
            self._by_owner.setdefault(pod.owner, {})[placed] = None
            if self._by_label is not None:
                self._by_label.put(placed, pod.namespace, pod.labels)
            return
        del self._by_owner[pod.owner][placed]
        if not self._by_owner[pod.owner]:
            del self._by_owner[pod.owner]
        if self._by_label is not None:
            self._by_label.remove(placed)

    def count(
        self,
        topology_key: str,
        choice: Choice,
        nodes: Iterable[NodeInfo],
        some: NodeFilter | None = None,
    ) -> PodCount:
        """Count the matching pods per topology domain, on the nodes that `some` allows.

        The result must not be modified, and is valid only until a pod changes.
        """
        key = (topology_key, choice, some)
        if choice.owner:
            counts = self._owned.pop(choice.owner, {})
            found = counts.get(key)
            if found is None:
                found = counts[key] = self._count(topology_key, choice, nodes, some)
            if len(self._owned) >= OWNERS_MAX:
                del self._owned[next(iter(self._owned))]
            self._owned[choice.owner] = counts
            return found
        found = self._counts.pop(key, None)
        if found is None:
            found = self._count(topology_key, choice, nodes, some)
            if len(self._counts) >= COUNTS_MAX:
                oldest = next(iter(self._counts))
                del self._counts[oldest]
                self._questions.remove(oldest)
            self._questions.put(key, "", choice.selector)
        self._counts[key] = found
        return found

    def all_labelled(self, keys: tuple[str, ...], nodes: Iterable[NodeInfo]) -> bool:
        """Return whether all nodes have either all of these labels or none."""
        found = self._labelled.get(keys)
        if found is None:
            found = all(len({key in n.labels for key in keys}) == 1 for n in nodes)
            self._labelled[keys] = found
        return found

    def _count(
        self, topology_key: str, choice: Choice, nodes: Iterable[NodeInfo], some: NodeFilter | None
    ) -> PodCount:
        empty = self._domains.get((topology_key, some))
        if empty is None:
            if len(self._domains) >= COUNTS_MAX:
                del self._domains[next(iter(self._domains))]
            empty = _without_pods(topology_key, choice, nodes, some)
            self._domains[topology_key, some] = empty
        found = evolve(empty, choice=choice, places={**empty.places}, levels={**empty.levels})
        self._by_taints = self._by_taints or (some is not None and some.by_taints)
        for node, pod_uid in self._candidates(choice):
            if node.node is not None and choice.matches(node.pods[pod_uid], self.spaces):
                found.add(node, 1)
        return found

    def _candidates(self, choice: Choice) -> Iterable[Placed]:
        if choice.owner:
            return self._by_owner.get(choice.owner, ())
        index = self._label_index()
        spaces = dict.fromkeys(choice.namespaces) if choice.spaces is None else index.scopes()
        return [placed for space in spaces for placed in index.select(space, choice.selector)]

    def _label_index(self) -> LabelIndex[Placed]:
        if self._by_label is None:
            self._by_label = LabelIndex()
            for node, pod_uid in chain.from_iterable(self._by_owner.values()):
                pod = node.pods[pod_uid]
                self._by_label.put((node, pod_uid), pod.namespace, pod.labels)
        return self._by_label

    def holders(self, nodes: Iterable[NodeInfo]) -> dict[Term, dict[str, int]]:
        """Return the affinity terms of pods on these nodes, and how many pods in each domain have
        them.
        """
        if self._holders is None:
            self._holders = {}
            self._terms = SelectorIndex()
            for node in nodes:
                for pod in node.pods.values():
                    if pod.terms:
                        self._hold(self._holders, node, pod, 1)
        return self._holders

    def holders_selecting(
        self, pod: PodInfo, nodes: Iterable[NodeInfo]
    ) -> dict[Term, dict[str, int]]:
        """Return the part of `holders` whose terms select this pod."""
        holders = self.holders(nodes)
        terms = self._terms.selecting("", pod.labels) if holders else ()
        return {term: holders[term] for term in terms if self.matches(term.choice, pod)}

    def _hold(
        self, holders: dict[Term, dict[str, int]], node: NodeInfo, pod: PodInfo, number: int
    ) -> None:
        for term in pod.terms:
            place = node.labels.get(term.topology_key)
            if place is None:
                continue
            if term not in holders:
                self._terms.put(term, "", term.choice.selector)
            places = holders.setdefault(term, {})
            places[place] = places.get(place, 0) + number
            if not places[place]:
                del places[place]
                if not places:
                    del holders[term]
                    self._terms.remove(term)

    def matches(self, choice: Choice, pod: PodInfo) -> bool:
        spaces: Spaces = self.spaces
        return choice.matches(pod, spaces)
