"""The indexes give the same answers as comparing every selector with all labels."""

import random

import pytest

from k8slite.api.selectors import NOTHING, LabelSelector, Requirement, from_map
from k8slite.client.selector_index import LabelIndex, SelectorIndex

OPERATORS = ("in", "in", "in", "notin", "exists", "!", "gt", "lt")


def random_labels(rng):
    return {label: rng.choice("123") for label in rng.sample("abcd", rng.randrange(4))}


def random_selector(rng):
    if rng.random() < 0.05:
        return NOTHING
    requirements = (
        Requirement(
            rng.choice("abcd"), rng.choice(OPERATORS), (*rng.choices("123", k=rng.randint(1, 3)),)
        )
        for _ in range(rng.randrange(4))
    )
    return LabelSelector(tuple(requirements))


@pytest.mark.parametrize("seed", range(5))
def test_both_indexes_agree_with_a_scan_after_any_changes(seed):
    rng = random.Random(seed)
    by_label = LabelIndex()
    by_selector = SelectorIndex()
    items = {}
    matches = 0
    for _ in range(400):
        key = rng.randrange(20)
        scope = rng.choice("xy")
        labels = random_labels(rng)
        selector = random_selector(rng)
        selected = [k for k, (s, own, _) in items.items() if s == scope and selector.matches(own)]
        selecting = [k for k, (s, _, own) in items.items() if s == scope and own.matches(labels)]
        assert sorted(by_label.select(scope, selector)) == sorted(selected)
        assert sorted(by_selector.selecting(scope, labels)) == sorted(selecting)
        assert {*by_label.scopes()} == {s for s, _, _ in items.values()}
        matches += bool(selected and selecting)
        if rng.random() < 0.3:
            items.pop(key, None)
            by_label.remove(key)
            by_selector.remove(key)
        else:
            items[key] = scope, labels, selector
            by_label.put(key, scope, labels)
            by_selector.put(key, scope, selector)
    assert matches > 50


def test_labels_that_all_items_share_do_not_make_them_all_candidates(monkeypatch):
    by_label = LabelIndex()
    by_selector = SelectorIndex()
    apps = [{"a-team": "shop", "name": f"app-{n}", "z-tier": "web"} for n in range(200)]
    for number, labels in enumerate(apps):
        by_label.put(number, "n", labels)
        by_selector.put(number, "n", from_map(labels))
    compared = []
    matches = LabelSelector.matches
    monkeypatch.setattr(LabelSelector, "matches", lambda *a: compared.append(a) or matches(*a))
    assert by_label.select("n", from_map(apps[77])) == [77]
    assert by_selector.selecting("n", apps[77]) == [77]
    assert len(compared) <= 4
