"""Reads the runs that are saved in an output directory, and records them for `make test`."""

import json
import lzma
import re
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from tests.accuracy.programs.catalog import ARGOCD, Program
from tests.accuracy.programs.logs import read_events
from tests.accuracy.programs.scoring import Answer, answer_in
from tests.accuracy.programs.truth import Truth, truth_of

RECORDED = Path(__file__).with_name("recorded")
MACHINE_PATH = re.compile(r"""(?<=["' =])/(?:tmp|home|root|srv|work|var|opt|run)/[^"'\\ ]*""")
BULKY_RECORDS = ("member", "checksum")


class Run(NamedTuple):
    program: Program
    test: str
    journal: Path
    truth: Truth
    answer: Answer


def _truth(program, test, journal, events):
    """Of the journal, use only when the test started and ended, and what it injected."""
    first, *others, last = journal.read_text().splitlines()
    start = datetime.fromisoformat(json.loads(first)["started"]).timestamp()
    events = [event._replace(t=event.t - start) for event in events]
    latencies = [
        (fault["t"], int(named[1]) / 1000)
        for fault in map(json.loads, others)
        if fault["type"] == "faultStarted"
        if (named := re.fullmatch(r"latency-(\d+)ms", fault.get("name", "")))
    ]
    return truth_of(events, test, program.lease_seconds, json.loads(last)["t"], latencies)


def saved_runs(program, output):
    for path in sorted(output.glob(f"{program.name}/*/output.json")):
        events = read_events(path.with_name("logs"), program is ARGOCD)
        for row in json.loads(path.read_text() or "{}").get("tests", []):
            journal = path.parent / row["name"] / "journal.jsonl"
            if journal.exists():
                truth = _truth(program, row["name"], journal, events)
                yield Run(program, row["name"], journal, truth, answer_in(row))


def record(run, label):
    name = f"{run.program.name}-{run.test}-{label}"
    lines = run.journal.read_text().splitlines(keepends=True)
    text = "".join(line for line in lines if json.loads(line)["type"] not in BULKY_RECORDS)
    RECORDED.mkdir(exist_ok=True)
    journal = lzma.compress(MACHINE_PATH.sub("PATH", text).encode())
    (RECORDED / f"{name}.jsonl.xz").write_bytes(journal)
    known = {"program": run.program.name, "truth": run.truth._asdict()}
    (RECORDED / f"{name}.json").write_text(json.dumps(known) + "\n")
