"""`k8slite chaos check` on histories as Jepsen writes them, and on those that we export."""

import gzip
import json
import random

import pytest

from k8slite.bench.histories import register_history
from k8slite.lab import journal as r
from k8slite.lab.checkers import judge
from k8slite.lab.journal.jepsen import edn_histories, history_lines, read_history
from k8slite.lab.report.results import write_results
from tests.k8slite.cli.test_chaos_check import check, lines  # noqa: F401
from tests.k8slite.lab.kits.history.transactions.histories import calls_of, lines_of

# ruff: noqa: F811

OPERATIONS = [
    "{:type :invoke, :f :write, :value 4, :process 3}",
    "{:type :ok, :f :write, :value 4, :process 3}",
    '{:type :info, :f :start, :value [:isolated {"a" #{"b"}}], :process :nemesis}',
    "{:type :info, :f :bump, :process :clocks}",
    "{:type :invoke, :f :write, :value 5, :process 3}",
    "{:type :ok, :f :write, :value 5, :process 3, :trace [[a.B$c run nil 1/2]]}",
    "{:type :invoke, :f :read, :value nil, :process 8}",
    "{:type :ok, :f :read, :value FOUND, :process 8}",
]
LOG = """\
INFO  jepsen.core - Running the test
INFO  jepsen.util - 3\t:invoke\t:write\t4
INFO  jepsen.util - 3\t:ok\t:write\t4
INFO  jepsen.util - :nemesis\t:info\t:start\t"Cut off {
3\t:invoke\t:cas\t[4 5]
3\t:ok\t:cas\t[4 5]\tsome remark
8   :invoke :read   nil
8   :ok     :read   FOUND
"""
PLUGIN = """
import attrs
from k8slite.experiments import ApplicationLoad, HistoryChecker, Violation, option
from k8slite.grammar.fields import integer

@attrs.frozen(kw_only=True)
class Small(HistoryChecker):
    kind = "small"
    at_most: int = option(integer(0, 99), "the greatest number", 9)

    def check_calls(self, calls):
        large = [Violation(c.end, "too large") for c in calls if c.result > self.at_most]
        return self.conclude("all are small", large)

class Tickets(ApplicationLoad):
    kind = "tickets"
    operations = writes = ("draw",)
    checker = Small

    def driver(self):
        raise NotImplementedError
"""


def in_turn(*operations):
    """Each operation has a process, f, the value of its invocation, and that of its completion."""
    return [
        {"process": process, "type": kind, "f": f, "value": value}
        for process, f, *values in operations
        for kind, value in (("invoke", values[0]), ("ok", values[-1]))
    ]


@pytest.mark.mostly_long(3)
@pytest.mark.parametrize("packed", [bytes, gzip.compress])
@pytest.mark.parametrize(
    "text",
    [
        "\n".join(OPERATIONS),
        "\ufeff[" + " ".join(OPERATIONS) + "]\r\n",
        ";; a test\n(" + "\n ".join(OPERATIONS).replace(", ", "\n  ") + ")",
        "".join(f"#jepsen.history.Op{each}\n" for each in OPERATIONS),
        LOG,
    ],
    ids=["lines", "vector", "list", "records", "log"],
)
def test_jepsens_own_files_are_judged(check, text, packed):
    assert [check(packed(text.replace("FOUND", n).encode()))[0] for n in "54"] == [0, 1]


def test_a_damaged_file_is_refused(check):
    data = "\n".join(OPERATIONS).encode()
    assert "line 8 is not EDN: this { is never closed" in check(data[:-1])[1]
    assert "cannot be unpacked" in check(gzip.compress(data)[:-9])[1]


@pytest.mark.parametrize(
    ("workload", "operations", "code"),
    [
        ("lock", [(0, "acquire", ["a", None]), (1, "acquire", ["b", None])], 0),
        (
            "lock",
            [(0, "acquire", [1, None]), (0, "release", [2, None]), (1, "acquire", [1, None])],
            1,
        ),
        ("lock", [(0, "acquire", [1, None]), (0, "release", None)], 2),
        ("queue", [(0, "enqueue", [1, 7]), (0, "drain", [1, None], [1, [7]])], 0),
        ("queue", [(0, "enqueue", [1, 7]), (0, "dequeue", [2, None], [2, 7])], 1),
        ("queue", [(0, "enqueue", [1, 7]), (0, "dequeue", None, [1, 7])], 0),
        ("set", [(0, "add", [1, 7]), (0, "read", None, [[1, 7]])], 0),
        ("set", [(0, "add", [1, 7]), (0, "read", [1, None], [1, []])], 1),
        ("register", [(0, "write", [1, 7]), (0, "write", [2, 8]), (0, "cas", [1, [7, 9]])], 0),
        ("register", [(0, "write", [1, 7]), (0, "read", [1, None], 7)], 2),
        ("append", [(0, "txn", [1, [["append", 5, 7]]]), (0, "txn", [2, [["r", 5, [7]]]])], 1),
    ],
)
def test_pairs_are_keys_where_they_cannot_be_values(check, workload, operations, code):
    assert check(lines(in_turn(*operations)), workload=workload)[0] == code


@pytest.mark.parametrize(("found", "code"), [(1, 2), (2, 2), (3, 1), (None, 1)])
def test_times_that_would_change_the_result_are_refused(check, found, code):
    entries = in_turn((0, "write", 1), (0, "write", 2), (1, "read", None, found), (0, "write", 9))
    times = [0, 1, 6, 7, 3, 4, 10**9, 10**10]
    result, output = check(lines({**e, "time": t} for e, t in zip(entries, times, strict=True)))
    assert (result, "time goes back" in output) == (code, True)


def test_the_level_is_an_option_of_append(check):
    skew = lines(lines_of("x= y+1", "y= x+2"))
    assert check(skew, "--isolation", "snapshot-isolation", workload="append")[0] == 0
    assert check(skew.replace(b'"f": "txn", ', b""), workload="append")[0] == 1
    assert (
        "did you mean 'serializable'" in check(skew, "--isolation", "serial", workload="append")[1]
    )
    assert "not an option of the workload set" in check(skew, "--isolation", "x", workload="set")[1]
    assert "try --workload append" in check(skew)[1]
    assert "did you mean 'append'" in check(skew, workload="list-append")[1]


def test_a_plugin_brings_its_workload_and_options(check, tmp_path):
    (tmp_path / "own.py").write_text(PLUGIN)
    flags, data = ["--plugin", str(tmp_path / "own.py")], lines(in_turn((0, "draw", None, 5)))
    assert check(data, *flags, workload="tickets")[0] == 0
    assert check(data, *flags, "--option", "atMost=4", workload="tickets")[0] == 1
    assert check(lines(in_turn((0, "read", None, 5))), *flags, workload="tickets")[0] == 2


def meaning(calls):
    return [(c.f, c.outcome, c.value, c.f == "read" and c.result, c.key) for c in calls]


def test_an_export_means_the_same_with_and_without_our_field():
    # This generator writes the key only in a field, as earlier releases exported it.
    calls = calls_of(register_history(200, random.Random(0), keys=3, unknown=0.2))
    assert {call.key for call in calls} == {"0", "1", "2"}
    exported = [json.loads(line) for line in history_lines(calls)]
    assert meaning(calls_of(exported)) == meaning(calls)
    plain = [{name: each for name, each in line.items() if name != "key"} for line in exported]
    assert meaning(calls_of(plain)) == meaning(calls)


def test_each_key_is_exported_as_a_history_in_jepsens_notation():
    calls = calls_of(register_history(200, random.Random(0), keys=3, unknown=0.2))
    for key, exported in edn_histories(calls):
        read = read_history("".join(exported).encode(), "load")
        assert meaning(read) == meaning(c._replace(key="") for c in calls if c.key == key)
        crashed = [(call.process, call.invoked) for call in read if call.outcome == "info"]
        assert not any(c.process == p and c.invoked > at for c in read for p, at in crashed)
    ((_, exported),) = edn_histories(calls_of(lines_of("x+1 y=")))
    value = ':value [[:append "x" 1] [:r "y" nil]]'
    assert next(exported) == f"{{:process 0, :type :invoke, :f :txn, {value}, :time 0, :index 0}}\n"


def test_a_report_has_a_file_for_each_key_of_its_own_run(tmp_path):
    for keys in (["old"], [1, "../a"]):
        calls = calls_of(in_turn(*((0, "read", [key, None]) for key in keys)))
        load = r.LoadStarted(0.0, "append", "register", app="db")
        journal = r.Journal([r.Run(always=False), load, *calls, r.End(1.0)])
        write_results(journal, judge(journal), tmp_path)
    names = {path.name for path in (tmp_path / "jepsen").iterdir()}
    assert names == {"append-key-1.edn", "append-key-%22..%2Fa%22.edn"}
