"""The scheduler's reference model: it evaluates every rule from the objects, without caches.

`fits` returns the nodes where a pod can run, `scores` the score of each.
"""

from __future__ import annotations

import math

from k8slite.api.helpers.taints import tolerates
from k8slite.api.meta import Obj, labels, namespace
from k8slite.api.values import quantity
from k8slite.scheduler.cache.terms import PREFERRED, REQUIRED

ZONE, HOST = "topology.kubernetes.io/zone", "kubernetes.io/hostname"
SPACES = {"n": {"team": "a"}, "m": {"team": "b"}}
SPREAD = "topologySpreadConstraints"
MIB = 2**20
SOFT = "ScheduleAnyway"
LEAST = {"cpu": 100, "memory": 200 * MIB}
"""What a container without requests counts as when room is compared."""
DEFAULT_SPREAD = [{"topologyKey": HOST, "maxSkew": 3}, {"topologyKey": ZONE, "maxSkew": 5}]


def asked(pod: Obj, resource: str, least: int = 0) -> int:
    """The request of the pod's only container."""
    text = pod["spec"]["containers"][0]["resources"]["requests"].get(resource)
    return least if text is None else amount(resource, text)


def amount(resource: str, text: str) -> int:
    return quantity.milli_value(text) if resource == "cpu" else quantity.value(text)


def owner_of(pod: Obj) -> str:
    owners = pod["metadata"].get("ownerReferences") or [{"uid": ""}]
    uid: str = owners[0]["uid"]
    return uid


def stretched(raw: dict[str, int], *, reverse: bool = False) -> dict[str, int]:
    """Scale to 0..100, relative to the largest value."""
    top = max(raw.values())
    if not top:
        return dict.fromkeys(raw, 100 if reverse else 0)
    return {n: 100 - r * 100 // top if reverse else r * 100 // top for n, r in raw.items()}


class Twin:
    """All nodes with their pods; nothing is cached."""

    def __init__(self) -> None:
        self.nodes: dict[str, Obj] = {}
        self.bound: list[tuple[Obj, str]] = []

    def place(self, where: str, key: str) -> str | None:
        found: str | None = labels(self.nodes[where]).get(key)
        return found

    def finds(self, wanted: Obj, owner: Obj, other: Obj) -> bool:
        spaces = wanted.get("namespaces") or []
        selector = wanted.get("namespaceSelector")
        near = namespace(other) in spaces
        if selector is not None:
            have = SPACES[namespace(other)]
            near = near or (selector.get("matchLabels") or {}).items() <= have.items()
        elif not spaces:
            near = namespace(other) == namespace(owner)
        return near and wanted["labelSelector"]["matchLabels"].items() <= labels(other).items()

    def here(self, wanted: Obj, owner: Obj, place: str | None) -> int:
        """The number of pods in a topology domain that match the term."""
        return sum(
            self.finds(wanted, owner, other)
            for other, where in self.bound
            if where in self.nodes
            and place is not None
            and self.place(where, wanted["topologyKey"]) == place
        )

    def on(self, where: str) -> list[Obj]:
        return [pod for pod, there in self.bound if there == where]

    def offered(self, where: str, resource: str) -> int:
        return amount(resource, self.nodes[where]["status"]["allocatable"][resource])

    def is_tainted(self, where: str) -> bool:
        taints = self.nodes[where]["spec"]["taints"]
        return any(taint["effect"] == "NoSchedule" for taint in taints)

    def suits(self, new: Obj, where: str) -> bool:
        """Whether the node matches the pod's node selector."""
        return (new["spec"].get("nodeSelector") or {}).items() <= labels(self.nodes[where]).items()

    def company(self, wanted: list[Obj], owner: Obj, key: str, place: str | None) -> int:
        """The number of pods that match all terms, in one topology domain or (None) in any."""
        return sum(
            all(self.finds(t, owner, other) for t in wanted)
            for other, where in self.bound
            if where in self.nodes
            and self.place(where, key) is not None
            and place in (None, self.place(where, key))
        )

    def fits(self, new: Obj, where: str) -> bool:
        if self.is_tainted(where) or not self.suits(new, where):
            return False
        for resource in ("cpu", "memory"):
            taken = sum(asked(pod, resource) for pod in self.on(where))
            wanted = asked(new, resource)
            if wanted and taken + wanted > self.offered(where, resource):
                return False
        affinity = new["spec"].get("affinity") or {}
        wanted = (affinity.get("podAffinity") or {}).get(REQUIRED) or []
        somewhere = any(self.company(wanted, new, t["topologyKey"], None) for t in wanted)
        first = not somewhere and all(self.finds(t, new, new) for t in wanted)
        for one in wanted:
            key = one["topologyKey"]
            place = self.place(where, key)
            if place is None or (not self.company(wanted, new, key, place) and not first):
                return False
        for one in (affinity.get("podAntiAffinity") or {}).get(REQUIRED) or []:
            if self.here(one, new, self.place(where, one["topologyKey"])):
                return False
        for other, there in self.bound:
            rules = (other["spec"].get("affinity") or {}).get("podAntiAffinity") or {}
            for one in rules.get(REQUIRED) or []:
                place = self.place(where, one["topologyKey"])
                same = there in self.nodes and self.place(there, one["topologyKey"]) == place
                if place is not None and same and self.finds(one, other, new):
                    return False
        hard = [c for c in new["spec"].get(SPREAD, []) if c["whenUnsatisfiable"] != SOFT]
        return all(self.even(c, hard, new, where) for c in hard)

    def counted(self, rule: Obj, rules: list[Obj], new: Obj, *, every: bool = True) -> list[str]:
        """The nodes that a spread constraint takes into account."""
        return [
            n
            for n in self.nodes
            if (not every or all(self.place(n, r["topologyKey"]) for r in rules))
            and (rule.get("nodeAffinityPolicy") == "Ignore" or self.suits(new, n))
            and (rule.get("nodeTaintsPolicy") != "Honor" or not self.is_tainted(n))
        ]

    def is_counted(self, rule: Obj, new: Obj, other: Obj) -> bool:
        """Whether the constraint counts the other pod."""
        if "deletionTimestamp" in other["metadata"]:
            return False
        if "labelSelector" not in rule:
            return owner_of(other) == owner_of(new)
        matched = dict(rule["labelSelector"]["matchLabels"])
        for each in rule.get("matchLabelKeys", ()):
            matched[each] = labels(new)[each]
        own = {"namespaces": [namespace(new)], "labelSelector": {"matchLabels": matched}}
        return self.finds(own, new, other)

    def even(self, rule: Obj, rules: list[Obj], new: Obj, where: str) -> bool:
        key = rule["topologyKey"]
        place = self.place(where, key)
        if place is None:
            return False
        counted = self.counted(rule, rules, new)
        counts: dict[str | None, int] = {self.place(n, key): 0 for n in counted}
        for other, there in self.bound:
            if there in counted and self.is_counted(rule, new, other):
                counts[self.place(there, key)] += 1
        least = min(counts.values(), default=0)
        if len(counts) < rule.get("minDomains", 1):
            least = 0
        after = counts.get(place, 0) + self.is_counted(rule, new, new) - least
        return bool(after <= rule["maxSkew"])

    def liking(self, new: Obj, where: str) -> int:
        """The score of a node from the preferences of the new pod and of existing pods."""
        total = 0
        for side, sign in (("podAffinity", 1), ("podAntiAffinity", -1)):
            rules = (new["spec"].get("affinity") or {}).get(side) or {}
            for weighted in rules.get(PREFERRED) or []:
                one = weighted["podAffinityTerm"]
                place = self.place(where, one["topologyKey"])
                total += sign * weighted["weight"] * self.here(one, new, place)
            for other, there in self.bound:
                if there not in self.nodes:
                    continue
                rules = (other["spec"].get("affinity") or {}).get(side) or {}
                terms = [
                    (t["podAffinityTerm"], sign * t["weight"]) for t in rules.get(PREFERRED, [])
                ]
                if sign == 1:
                    terms += [(t, 1) for t in rules.get(REQUIRED) or []]
                for one, weight in terms:
                    place = self.place(where, one["topologyKey"])
                    same = place is not None and self.place(there, one["topologyKey"]) == place
                    total += weight * (same and self.finds(one, other, new))
        return total

    def scores(self, new: Obj) -> dict[str, int]:
        """The score of each node that fits, with the default plugins and weights."""
        fitting = [n for n in self.nodes if self.fits(new, n)]
        if not fitting:
            return {}
        parts = [
            (1, {n: self.room(new, n) for n in fitting}),
            (1, {n: self.balance(new, n) for n in fitting}),
            (1, {n: self.images(new, n) for n in fitting}),
            (3, stretched({n: self.soft_taints(new, n) for n in fitting}, reverse=True)),
            (2, stretched({n: self.preferences(new, n) for n in fitting})),
            (2, self.spread(new, fitting)),
            (2, self.company_wanted(new, fitting)),
        ]
        return {n: sum(weight * part[n] for weight, part in parts) for n in fitting}

    def room(self, new: Obj, where: str) -> int:
        total = 0
        for resource, least in LEAST.items():
            taken = sum(asked(pod, resource, least) for pod in [*self.on(where), new])
            offered = self.offered(where, resource)
            total += max(0, offered - taken) * 100 // offered
        return total // 2

    def balance(self, new: Obj, where: str) -> int:
        if not asked(new, "cpu") and not asked(new, "memory"):
            return 0
        found = []
        for pods in (self.on(where), [*self.on(where), new]):
            cpu, memory = (
                min(1.0, sum(asked(pod, r) for pod in pods) / self.offered(where, r))
                for r in ("cpu", "memory")
            )
            found.append(int((1 - abs(cpu - memory) / 2) * 100))
        return 50 + (50 + found[1] - found[0]) // 2

    def images(self, new: Obj, where: str) -> int:
        image = f"{new['spec']['containers'][0]['image']}:latest"
        sizes = {
            n: each["sizeBytes"]
            for n, node in self.nodes.items()
            for each in node["status"].get("images", ())
            if image in each["names"]
        }
        here = int(sizes.get(where, 0) * (len(sizes) / len(self.nodes)))
        return 100 * (min(max(here, 23 * MIB), 1000 * MIB) - 23 * MIB) // (977 * MIB)

    def soft_taints(self, new: Obj, where: str) -> int:
        return sum(
            taint["effect"] == "PreferNoSchedule"
            and not any(tolerates(t, taint) for t in new["spec"].get("tolerations", ()))
            for taint in self.nodes[where]["spec"]["taints"]
        )

    def preferences(self, new: Obj, where: str) -> int:
        """The score from preferred node affinity; each preference names one label."""
        rules = (new["spec"].get("affinity") or {}).get("nodeAffinity") or {}
        total = 0
        for weighted in rules.get(PREFERRED, ()):
            (wanted,) = weighted["preference"]["matchExpressions"]
            if labels(self.nodes[where]).get(wanted["key"]) in wanted["values"]:
                total += weighted["weight"]
        return total

    def spread(self, new: Obj, fitting: list[str]) -> dict[str, int]:
        own = new["spec"].get(SPREAD, [])
        every = bool(own)
        rules = [rule for rule in own if rule["whenUnsatisfiable"] == SOFT]
        if not own and owner_of(new):
            rules = DEFAULT_SPREAD
        if not rules:
            return dict.fromkeys(fitting, 0)
        compared = [
            n for n in fitting if not every or all(self.place(n, r["topologyKey"]) for r in rules)
        ]
        raw = dict.fromkeys(compared, 0.0)
        for rule in rules:
            key = rule["topologyKey"]
            domains = {self.place(n, key) for n in compared}
            weight = math.log((len(compared) if key == HOST else len(domains)) + 2)
            counted = self.counted(rule, rules, new, every=every)
            for n in compared:
                place = self.place(n, key)
                if place is not None:
                    here = sum(
                        there in counted
                        and self.place(there, key) == place
                        and self.is_counted(rule, new, other)
                        for other, there in self.bound
                    )
                    raw[n] += here * weight + (rule["maxSkew"] - 1)
        rounded = {n: round(total) for n, total in raw.items()}
        low, high = min(rounded.values(), default=0), max(rounded.values(), default=0)
        found = dict.fromkeys(fitting, 0)
        for n, one in rounded.items():
            found[n] = 100 * (high + low - one) // high if high else 100
        return found

    def company_wanted(self, new: Obj, fitting: list[str]) -> dict[str, int]:
        raw = {n: self.liking(new, n) for n in fitting}
        low, high = min(raw.values()), max(raw.values())
        return {n: (r - low) * 100 // (high - low) if high > low else 0 for n, r in raw.items()}
