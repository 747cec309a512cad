"""Whether RBAC rules cover others, compared with the decisions of an authorizer."""

from __future__ import annotations

import random
from itertools import product

from k8slite.api.helpers.rbac import FULL_AUTHORITY, uncovered
from k8slite.api.meta import Obj
from k8slite.apiserver.auth.rbac import Attributes, Rule

VERBS, GROUPS, NAMES = ("get", "list"), ("", "apps"), ("", "a", "b")
RESOURCES = ("pods", "pods/log", "nodes", "nodes/log")
PATHS = ("/logs", "/logs/a", "/metrics")
EVERYTHING = [
    Attributes(verb, group, *resource.partition("/")[::2], "", name)
    for verb, group, resource, name in product(VERBS, GROUPS, RESOURCES, NAMES)
] + [Attributes(verb, path=path) for verb, path in product(VERBS, PATHS)]


def some(rng: random.Random) -> Obj:
    def pick(*of: str, least: int = 1) -> list[str]:
        return rng.sample(of, rng.randint(least, 2))

    verbs = pick(*VERBS, "*")
    if rng.random() < 0.2:
        return {"verbs": verbs, "nonResourceURLs": pick(*PATHS, "/logs/*", "*")}
    return {
        "verbs": verbs,
        "apiGroups": pick(*GROUPS, "*"),
        "resources": pick(*RESOURCES, "*/log", "*"),
        "resourceNames": pick("a", "b", least=0) if rng.random() < 0.5 else [],
    }


def test_what_is_covered_is_allowed_already() -> None:
    rng = random.Random(5)
    covered = 0
    for _ in range(3_000):
        held, wanted = [some(rng) for _ in range(3)], some(rng)
        missing = uncovered(held, [wanted])
        rules = [Rule(each) for each in held]
        beyond = [
            asked
            for asked in EVERYTHING
            if Rule(wanted).allows(asked) and not any(rule.allows(asked) for rule in rules)
        ]
        assert all(any(Rule(each).allows(asked) for each in missing) for asked in beyond)
        assert not uncovered([*held, *missing], [wanted])
        assert not uncovered(FULL_AUTHORITY, [wanted])
        covered += not missing
    assert covered > 100
