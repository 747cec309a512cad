"""The trace and the data of a report, without a browser."""

import base64
import json
import random
import zlib
from array import array
from itertools import accumulate, pairwise

import pytest

from k8slite.lab import journal as r
from k8slite.lab.checkers import judge
from k8slite.lab.journal.sample import sample_records
from k8slite.lab.report import files, trace, updates, write_report
from k8slite.lab.report.requests import KINDS_MAX, Requests


def unpack(packed):
    numbers = array("i", zlib.decompress(base64.b64decode(packed["columns"])))
    size = len(numbers) // 3
    due = (packed["origin"] + ticks for ticks in accumulate(numbers[:size]))
    kinds = (packed["kinds"][kind] for kind in numbers[2 * size :])
    return list(zip(due, numbers[size : 2 * size], kinds, strict=True))


def random_ops(count):
    rng = random.Random(1)
    for number in range(count):
        t, outcome = rng.uniform(0, 9), rng.choice(["ok"] * 8 + ["fail", "unknown"])
        error = "" if outcome == "ok" else f"port {number}"
        yield r.Op(t, t, t + rng.expovariate(20), "api", "get", outcome, error=error)


def test_packing_keeps_every_request_even_if_all_errors_differ():
    ops = list(random_ops(6 * KINDS_MAX))
    packed = Requests("api", ops).to_json(first=5)
    assert len(packed["kinds"]) < KINDS_MAX + 5
    assert [(due, latency, kind[1]) for due, latency, kind in unpack(packed)] == [
        (round(op.t * 1e5), round((op.end - op.t) * 1e5), op.outcome) for op in ops[5:]
    ]


def test_the_trace_has_named_tracks_whose_slices_never_overlap(tmp_path):
    journal = r.Journal(sample_records())
    write_report(journal, judge(journal), tmp_path)
    events = json.loads((tmp_path / "trace.json").read_text())["traceEvents"]
    tracks = {event["tid"]: [] for event in events if event["name"] == "thread_name"}
    for event in events:
        if event["ph"] == "X":
            tracks[event["tid"]].append((event["ts"], event["ts"] + event["dur"]))
    for slices in tracks.values():
        assert all(one[1] <= other[0] for one, other in pairwise(slices))
    names = [event["name"] for event in events if event["ph"] == "X"]
    assert {"leader, term 2", "detection", "election", journal.faults[0].text} <= set(names)
    kinds = {op.kind for op in journal.of(r.Op)}
    assert sum(name.partition(":")[0] in kinds for name in names) == len(journal.of(r.Op))


def test_a_reduced_trace_keeps_all_failures_and_the_slowest_request(monkeypatch):
    monkeypatch.setattr(trace, "REQUESTS_MAX", 50)
    ops = [*random_ops(1000), r.Op(4, 4, 11, "api", "get", "ok")]
    journal = r.Journal([r.Run(), *ops])
    slices = [event for event in trace.trace_events(journal, judge(journal)) if event["ph"] == "X"]
    assert sum(each["name"] == "get" for each in slices) <= 50
    assert sum(each["name"] != "get" for each in slices) == sum(op.outcome != "ok" for op in ops)
    assert max(each["dur"] for each in slices) == 7_000_000


def test_a_long_run_keeps_changes_of_role_and_errors_in_its_page(monkeypatch):
    monkeypatch.setattr(updates, "SAMPLES_MAX", 10)
    monkeypatch.setattr(updates, "LOG_LINES_MAX", 10)
    samples = [r.Member(t, "raftkv-1", "down" if t == 503 else "leader") for t in range(1000)]
    lines = [r.LogLine(t, "raftkv-1", "text", "error" if t == 700 else "info") for t in range(1000)]
    journal = r.Journal([r.Run(), *samples, *lines])
    kept = [
        (each["type"], each["t"]) for each in updates.whole_run(journal, judge(journal))["records"]
    ]
    assert len(kept) < 30
    assert {("member", 503), ("member", 504), ("logLine", 700), ("note", 0)} <= set(kept)


def test_the_scenario_is_shown_without_the_values_of_secrets(tmp_path):
    secret = {"kind": "Secret", "stringData": {"password": "hunter2"}}
    journal = r.Journal([r.Run(scenario={"spec": {"setup": [secret]}})])
    text = write_report(journal, judge(journal), tmp_path).read_text()
    assert "password: (hidden)" in text
    assert "hunter2" not in text


def test_a_report_that_cannot_be_finished_leaves_the_earlier_one(tmp_path, monkeypatch):
    journal = r.Journal(sample_records(rate=1))
    write_report(journal, judge(journal), tmp_path)
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}

    def full_disk(*_):
        yield {}
        raise OSError("No space left on device")

    monkeypatch.setattr(files, "trace_events", full_disk)
    with pytest.raises(OSError, match="No space"):
        write_report(journal, judge(journal), tmp_path)
    assert {path: path.read_bytes() for path in tmp_path.iterdir()} == before
