"""Random histories of a correct store give no alarm, and wrong answers in them are found."""

import random

import pytest

from k8slite.lab.checkers.control_plane import check_consistency
from k8slite.lab.checkers.store.history import History
from k8slite.lab.checkers.store.linearizable import NotLinearizable, check_linearizable
from k8slite.lab.journal import (
    End,
    Journal,
    Listing,
    LoadStarted,
    Op,
    Phase,
    Run,
    WatchEvent,
    WatchStarted,
)

KINDS = ("put", "put", "cas", "cas", "get", "get", "get", "delete")


def correct_run(rng, *, count=40, kinds=KINDS, watch=True):
    """Each operation takes effect at one moment. Some answers are lost, and some requests."""
    state, seen, revision, ops, events = {}, {}, 1, [], []
    for number in range(count):
        now, key, kind = 10.0 + number, rng.choice("ab"), rng.choice(kinds)
        sent, end = now - rng.uniform(0, 3), now + rng.uniform(0, 3)
        value = f"v{number}" if kind in ("put", "cas") else None
        expected = rng.choice([0, *seen.get(key, ())[-2:]]) if kind == "cas" else 0
        op = Op(sent, sent, end, "api", kind, "ok", key, value, expected=expected)
        old, modified = state.get(key, (None, 0))
        if rng.random() < 0.1:
            ops.append(op._replace(outcome=rng.choice(["fail", "unknown"])))
            continue
        if kind == "get":
            op = op._replace(value=old, revision=modified)
        elif (kind == "cas" and expected != modified) or (kind == "delete" and old is None):
            op = op._replace(rejected=True)
        else:
            revision += 1
            state[key] = (value, revision) if value else (None, 0)
            op = op._replace(revision=revision)
            events.append(WatchEvent(now + 0.5, "api", 0, revision, key, value))
        if kind != "get" and rng.random() < 0.15:  # it may even take effect after it was given up
            op = op._replace(outcome="unknown", revision=0, rejected=False, end=sent + 0.1)
        if op.value and op.revision:
            seen.setdefault(key, []).append(op.revision)
        ops.append(op)
    items = [(key, *pair) for key, pair in state.items() if pair[0]]
    return ops, events if watch else [], Listing(1000.0, 1001.0, "api", revision, items)


def checks_of(ops, events, listing):
    begin = [Run(), LoadStarted(0.0, "api", "api"), Phase(0.0, "steps"), Phase(999.0, "recovery")]
    watch = [WatchStarted(0.0, "api", 0, 1), *events] if events else []
    journal = Journal([*begin, *ops, *watch, listing, End(1002.0)])
    return {check.name: check for check in check_consistency(journal)}


def failed(*run):
    return {name: check.text for name, check in checks_of(*run).items() if check.result == "fail"}


@pytest.mark.parametrize("watch", [True, False])
def test_a_correct_store_gives_no_alarm(watch):
    for seed in range(300):
        assert not failed(*correct_run(random.Random(seed), watch=watch)), seed


def searched(ops):
    """Whether the search of Wing and Gong, which trusts no revision's order, finds an order."""
    history = History()
    for number, op in enumerate(ops):
        value = op.value and op.value.encode()
        argument = {"put": value, "cas": (op.expected, value)}.get(op.kind)
        operation = history.begin(op.sent, number, op.kind, op.key.encode(), argument)
        if op.outcome == "fail":
            operation.failed(op.end)
        elif op.outcome == "ok":
            read = (value, op.revision) if value else None
            operation.ok(op.end, read if op.kind == "get" else not op.rejected, op.revision or None)
    try:
        check_linearizable(history)
    except NotLinearizable:
        return False
    return True


def test_each_wrong_read_that_the_search_finds_is_found_by_revisions():
    found = 0
    for seed in range(300):
        rng = random.Random(seed)
        ops, events, listing = correct_run(rng, count=20)
        reads = [n for n, op in enumerate(ops) if op.kind == "get" and op.outcome == "ok"]
        number = rng.choice(reads or [None])
        if number is None:
            continue
        states = [(e.value, e.revision) for e in events if e.key == ops[number].key and e.value]
        value, revision = rng.choice([(None, 0), *states])
        ops[number] = ops[number]._replace(value=value, revision=revision)
        unknown_deletion = any(op.kind == "delete" and op.outcome == "unknown" for op in ops)
        if not searched(ops) and (value or not unknown_deletion):
            found += 1
            assert "linearizable" in failed(ops, events, listing), seed
    assert found > 50


def test_answers_without_revisions_are_searched():
    def op(t, kind, value):
        return Op(t, t, t + 1, "api", kind, "ok", "a", value)

    listing = Listing(1000.0, 1001.0, "api", 0)
    writes = [op(0, "put", "x"), op(2, "put", "y")]
    assert not failed([*writes, op(2.5, "get", "x")], [], listing)
    assert failed([*writes, op(4, "get", "x")], [], listing) == {
        "linearizable": "no order explains the answers for a"
    }


def put(t, value, revision, key="a", **more):
    return Op(t, t, t + 1, "api", "put", "ok", key, value, revision)._replace(**more)


def ending(*items):
    return Listing(1000.0, 1001.0, "api", 99, items)


@pytest.mark.parametrize(
    ("ops", "item", "words"),
    [
        ([put(0, "x", 2), put(2, "y", 3)], ("a", "x", 2), "acknowledged write of a is lost"),
        ([put(0, "x", 2), put(2, "y", 2, "b")], ("b", "y", 2), "acknowledged write of a is lost"),
        ([put(0, "x", 2), put(2, "y", 3, "b")], ("b", "y", 3), "acknowledged write of a is lost"),
        ([put(0, "x", 0, outcome="fail")], ("a", "x", 2), "was refused, and took effect"),
        ([put(0, "x", 2)], ("a", "x", 3), "took effect twice"),
        ([put(0, "x", 2)], ("a", "z", 3), "nobody wrote"),
        ([put(0, "x", 3), put(2, "y", 2)], ("a", "x", 3), "from before it was sent"),
        ([put(0, "x", 2, kind="get"), put(2, "x", 2)], ("a", "x", 2), "before it was written"),
        (
            [put(0, "x", 2), put(2, "y", 3), put(4, "z", 4, kind="cas", expected=2)],
            ("a", "z", 4),
            "its condition did not hold",
        ),
        (
            [put(0, "x", 2), put(2, "y", 0, kind="cas", expected=2, rejected=True)],
            ("a", "x", 2),
            "rejected although its condition held",
        ),
    ],
)
def test_anomalies_are_named(ops, item, words):
    assert words in " ".join(failed(ops, [], ending(item)).values())


@pytest.mark.parametrize(
    ("order", "words"),
    [
        ([2, 4], "missed revision 3"),
        ([2, 4, 3], "received revision 4 before 3"),
        ([2, 3, 3, 4], "received revision 3 again"),
        ([2, 3, 4, 4], "received revision 4 again"),
        ([2, 3], "never received revision 4"),
    ],
)
def test_a_wrong_watch_is_named(order, words):
    ops = [put(2 * revision, f"v{revision}", revision) for revision in (2, 3, 4)]
    events = [WatchEvent(20.0 + n, "api", 0, r, "a", f"v{r}") for n, r in enumerate(order)]
    found = failed(ops, events, ending(("a", "v4", 4)))
    assert list(found) == ["watches"]
    assert words in found["watches"]


def test_a_watcher_may_skip_changes_by_starting_again():
    ops = [put(2 * revision, f"v{revision}", revision) for revision in (2, 3, 4)]
    first, last = (WatchEvent(20.0 + r, "api", 0, r, "a", f"v{r}") for r in (2, 4))
    again = WatchStarted(last.t, "api", 0, 3)
    assert not failed(ops, [first, again, last], ending(("a", "v4", 4)))
