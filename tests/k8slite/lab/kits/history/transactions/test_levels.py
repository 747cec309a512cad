"""The levels that a history satisfies, compared with trying every execution and with a model."""

import random
from collections import Counter
from itertools import combinations, permutations

import pytest

from k8slite.bench.transactions import append_history
from k8slite.lab.kits.history.transactions import cycles
from k8slite.lab.kits.history.transactions.appends import Analysis
from k8slite.lab.kits.history.transactions.levels import LEVELS, Order, Strength
from tests.k8slite.lab.kits.history.transactions.histories import calls_of, lines_of


def operations(call):
    return call.result if call.outcome == "ok" else call.value


def lists_after(calls):
    lists = {}
    for call in calls:
        for f, key, element in call.value:
            if f == "append":
                lists.setdefault(key, []).append(element)
    return lists


def must_see(call, other, level):
    """Whether `call` must start after `other` has committed, if it commits later."""
    shared = lists_after([call]).keys() & lists_after([other]).keys()
    return level.strength is Strength.SERIALIZABLE or shared or precedes(other, call, level)


def precedes(first, second, level):
    related = level.order is Order.REALTIME or (level.order and first.process == second.process)
    return related and first.outcome == "ok" and first.completed < second.invoked


def reads_from(call, snapshot):
    lists = lists_after(snapshot)
    for f, key, value in operations(call):
        if f == "append":
            lists.setdefault(key, []).append(value)
        elif call.outcome == "ok" and value != lists.get(key, []):
            return False
    return True


def can_execute(calls, level):
    """Whether some order of commits, and a snapshot for each, gives all the reads."""

    def fits(order, at):
        call = order[at]
        seen = [n + 1 for n in range(at) if must_see(call, order[n], level)]
        return not any(precedes(call, earlier, level) for earlier in order[:at]) and any(
            reads_from(call, order[:start]) for start in range(max(seen, default=0), at + 1)
        )

    certain = [call for call in calls if call.outcome == "ok"]
    unsure = [call for call in calls if call.outcome == "info"]
    return any(
        all(fits(order, at) for at in range(len(order)))
        for count in range(len(unsure) + 1)
        for some in combinations(unsure, count)
        for order in permutations([*certain, *some])
    )


def odd_history(chance):
    """A few transactions, each of which reads what a random selection of the others appended."""
    elements = iter(range(1, 99))
    asked = [
        [
            ["r", key, None] if chance.random() < 0.5 else ["append", key, next(elements)]
            for key in chance.choices("xyz", k=chance.randint(1, 3))
        ]
        for _ in range(chance.randint(2, 5))
    ]
    ended = []
    for at, own in enumerate(asked):
        seen = asked[: chance.randint(0, at)]
        if chance.random() < 0.15:
            seen = chance.sample(asked, chance.randint(0, len(asked)))
        done, answers = [each for other in seen for each in other], []
        for f, key, element in own:
            listed = [e for g, k, e in done if (g, k) == ("append", key)]
            if chance.random() < 0.03:
                listed = listed[:-1]
            answers.append([f, key, listed if f == "r" else element])
            done.append([f, key, element])
        ended.append((own, chance.choice(["ok"] * 8 + ["info", "fail"]), answers))
    ended.sort(key=lambda _: chance.random() < 0.3)
    lines, pending = [], {}
    while ended or pending:
        process = chance.randrange(3)
        if process in pending:
            lines.append(pending.pop(process))
        elif ended:
            own, outcome, answers = ended.pop(0)
            lines.append({"process": process, "type": "invoke", "f": "txn", "value": own})
            pending[process] = {**lines[-1], "type": outcome, "value": answers}
    return lines


def assert_explained(analysis):
    """Each anomaly has distinct transactions, and each edge operations that bear it out."""
    for kind in analysis.kinds:
        anomaly, calls = analysis.explain(kind)
        assert len({call.invoked for call in calls}) == len(calls)
        for source, target, edge, _, places in anomaly.dependencies:
            first, second = calls[source], calls[target]
            if edge in ("process", "realtime"):
                assert precedes(first, second, LEVELS["strict-serializable"])
                continue
            f, key, one = operations(first)[places[0]]
            g, same, other = operations(second)[places[1]]
            assert (f + g, key) == (edge.replace("w", "append"), same)
            assert edge == "ww" or (one in other if edge == "wr" else other not in one)


def unread_history(chance):
    """Transactions that overlap and read nothing but empty lists, so that no order is shown."""
    transactions = []
    for number in range(chance.randint(3, 5)):
        read, *appended = chance.sample("abcdef", chance.randint(2, 3))
        transactions.append(" ".join([f"{read}=", *(f"{key}+{number}" for key in appended)]))
    return lines_of(*transactions)


@pytest.mark.parametrize(
    ("history", "count", "outcomes"),
    [(odd_history, 700, {0, 2, 4, 6}), (unread_history, 80, {0, 3, 6})],
)
def test_a_level_is_satisfied_if_and_only_if_some_execution_fits(history, count, outcomes):
    chance, seen = random.Random(0), Counter()
    strong = [level for level in LEVELS.values() if level.strength >= Strength.SNAPSHOT]
    for _ in range(count):
        lines = history(chance)
        calls = calls_of(lines)
        analysis = Analysis(calls)
        fitting = [level for level in strong if can_execute(calls, level)]
        assert [level for level in analysis.satisfied if level in strong] == fitting, lines
        assert_explained(analysis)
        seen[len(fitting)] += 1
    assert seen.keys() >= outcomes


@pytest.mark.parametrize(
    ("isolation", "lag", "holds", "broken", "shown"),
    [
        ("read-uncommitted", 0, "read-uncommitted", "read-committed", {"G1a", "G1b"}),
        ("read-committed", 0, "read-committed", "snapshot-isolation", {"G-single", "lost-update"}),
        ("snapshot-isolation", 0, "strong-snapshot-isolation", "serializable", {"G2-item"}),
        ("snapshot-isolation", 5, "snapshot-isolation", "strong-snapshot-isolation", {"G2-item"}),
        ("serializable", 5, "serializable", "strict-serializable", set()),
        ("serializable", 0, "strict-serializable", None, set()),
    ],
)
def test_a_model_database_has_its_level_and_no_more(isolation, lag, holds, broken, shown):
    for seed in range(2):
        chance = random.Random(seed)
        lines = list(append_history(2000, chance, isolation, keys=4, lag=lag, unknown=0.1))
        # Every other history ends in the middle, with open transactions and no final reads.
        analysis = Analysis(calls_of(lines[:3900] if seed % 2 else lines))
        satisfied = {level.name for level in analysis.satisfied}
        assert holds in satisfied
        assert broken not in satisfied
        assert shown <= {kind.term for kind in analysis.kinds}
        assert_explained(analysis)


def test_the_levels_do_not_depend_on_the_limit_of_the_search(monkeypatch):
    chance = random.Random(0)
    histories = [calls_of(odd_history(chance)) for _ in range(300)]
    expected = [Analysis(calls).satisfied for calls in histories]
    monkeypatch.setattr(cycles, "EFFORT_MAX", 0)
    assert [Analysis(calls).satisfied for calls in histories] == expected
