"""A verdict rests on what was seen: on no made-up zero, duration or rounded value."""

import pytest

from k8slite.lab.checkers.conditions.object_state import ObjectState, state_of
from k8slite.lab.journal import Call
from k8slite.lab.journal.codec import decode, encode
from k8slite.lab.journal.history_files import entries
from k8slite.lab.kits.history.checks.queues import QueueHistory
from k8slite.lab.kits.history.transactions.appends import AppendHistory
from tests.k8slite.lab.checkers.test_false_passes import load
from tests.k8slite.lab.journals import judged

THING = {
    "metadata": {"name": "a"},
    "data": {"done": "5\n", "size": "2Ki", "word": "many"},
    "status": {"items": [{"name": "a", "restarts": 2}, {"name": "b"}]},
}


@pytest.mark.parametrize(
    ("path", "wanted", "problem"),
    [
        (".data.done", {"at_least": 3}, ""),
        (".data.size", {"at_least": 2048}, ""),
        (".data.done", {"at_least": 6}, "not at least 6"),
        (".data.word", {"at_least": 0}, "which is not a number"),
        (".status.readyReplicas", {"equals": "0"}, ""),
        ('.status.items[?(@.name=="b")].restarts', {"equals": "0"}, ""),
        ('.status.items[?(@.name=="c")].restarts', {"equals": "0"}, "matches nothing"),
        (".status.items[2].restarts", {"equals": "0"}, "matches nothing"),
        (".status.items[0].terminated.exitCode", {"equals": "0"}, "matches nothing"),
        ("..errors", {"equals": "0"}, "matches nothing"),
        (".data.errors", {"equals": "0"}, "matches nothing"),
        (".status.items[*].restarts", {"at_least": 1}, "is not set"),
    ],
)
def test_the_value_at_a_path(path, wanted, problem):
    holds, seen = state_of(ObjectState(ref="thing/a", path=path, **wanted), [THING])
    assert (holds, seen.endswith(problem)) == (not problem, True), seen


@pytest.mark.parametrize("kind", ["writeGap", "recovery"])
@pytest.mark.parametrize(("until", "ended"), [(18, True), (99, False)])
def test_an_outage_that_never_ended_has_no_duration(kind, until, ended):
    verdict = judged(*load(lambda t: 12 < t < until), expect=[{kind: {"load": "app", "max": "1s"}}])
    (measured,) = verdict.check(kind).measurements
    assert (measured.ended, "not over after" in str(measured)) == (ended, not ended)


@pytest.mark.parametrize("value", [2**64 + 1, -(2**63) - 1, [{"id": 10**400}]], ids=range(3))
def test_a_journal_keeps_integers_of_any_size(value):
    call = Call(0.0, 1.0, "set", "0", "add", "ok", 1, 2, value=value)
    assert decode(encode(call)) == call


@pytest.mark.parametrize(
    "prefix",
    ["", "INFO jepsen.util - ", "09:00:01,5\tINFO\t[jepsen worker 3] jepsen.print: ", "[09:00] 3 "],
)
def test_jepsens_log_is_read_in_any_layout(prefix):
    text = f"{prefix}starting\n{prefix}13\t:ok\t:write\t5\n"
    assert list(entries(text)) == [(2, {"process": "13", "type": "ok", "f": "write", "value": 5})]


def test_a_regular_expression_of_clojure_is_read():
    assert list(entries(r'{:error #"a\d+", :f :read}')) == [(1, {"error": r"a\d+", "f": "read"})]


def in_turn(*calls):
    return [
        Call(n, n + 0.5, "load", "0", f, "ok", 2 * n + 1, 2 * n + 2, "", value, result)
        for n, (f, value, result) in enumerate(calls)
    ]


@pytest.mark.parametrize(
    ("taken", "result"), [([None, 1], "inconclusive"), ([None, 1, None], "fail")]
)
def test_a_queue_that_still_delivers_was_not_emptied(taken, result):
    calls = in_turn(("enqueue", 1, 1), ("enqueue", 2, 2), *(("dequeue", None, e) for e in taken))
    assert QueueHistory().check_calls(calls).result == result


@pytest.mark.parametrize(
    ("level", "result"), [("repeatable-read", "pass"), ("strong-serializable", "fail")]
)
def test_elles_other_names_of_levels(level, result):
    steps = [["append", 1, 1]], [["r", 1, []]], [["r", 1, [1]]]
    stale_read = in_turn(*(("txn", each, each) for each in steps))
    assert AppendHistory(isolation=level).check_calls(stale_read).result == result
