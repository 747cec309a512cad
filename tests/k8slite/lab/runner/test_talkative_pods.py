"""The logs of a pod that writes thousands of lines keep what matters, and mark each gap."""

import random
import re
import types
from datetime import UTC, datetime

import pytest
import trio

from k8slite.lab.checkers.log_abridging import abridged
from k8slite.lab.journal import AppState, FaultStarted, Journal, JournalWriter, LogLine
from k8slite.lab.journal.cluster_records import LogGap
from k8slite.lab.report.pods import pods_section
from k8slite.lab.runner.observers.pods import PodObserver

RATE = 600
FAILED_RENEWAL = "failed to renew lease x/lock: timed out"
STATUS = {"containerStatuses": [{"name": "c", "state": {"running": {}}}]}
POD = {"metadata": {"name": "a", "namespace": "n"}, "spec": {}, "status": STATUS}


def log_until(now):
    texts = {10 * RATE + 7: FAILED_RENEWAL}
    return [(n / RATE, texts.get(n, f"synced item-{n}")) for n in range(int(now * RATE))]


async def observe(*, sees_files=True, rotates=False, ending="finish"):
    """Follow a pod for 20 seconds, with a fault at 5.5 and a new leader at 15.5."""
    journal, written = JournalWriter(None, trio.current_time), []
    journal.listeners.append(written.append)

    def files():
        cut = 12.5 * RATE if rotates and journal.now() > 12.5 else 0
        lines = log_until(journal.now())
        return lines[: int(cut)], lines[int(cut) :]

    async def raw(method, path):
        if ending == "outage" and journal.now() >= 20:
            return types.SimpleNamespace(status=503)
        tail = files()[1][-int(re.search(r"tailLines=(\d+)", path)[1]) :]
        rows = (f"{datetime.fromtimestamp(t, UTC).isoformat()} {text}\n" for t, text in tail)
        return types.SimpleNamespace(status=200, body="".join(rows).encode())

    def log_sizes(pod):
        sizes = zip(("0.log.1", "0.log"), files(), strict=True)
        return {name: 100 * len(lines) for name, lines in sizes if lines and sees_files}

    async def no_events(kind, namespace):
        return types.SimpleNamespace(items=[])

    host = types.SimpleNamespace(now=lambda: 0.0)
    world = types.SimpleNamespace(kind="processes", host=host, log_sizes=log_sizes)
    observer = PodObserver(world, types.SimpleNamespace(raw=raw, list=no_events), journal)
    journal.listeners.append(observer.saw_record)
    observer.saw_pod(None, POD, False)
    events = [FaultStarted(5.5, 1, "pause", "pause", ("n/a",)), AppState(15.5, "a", (), ("n/b",))]
    for event in events:
        with trio.move_on_after(event.t - journal.now()):
            await observer.run(in_advance=False)
        journal.write(event)
    with trio.move_on_after(4.5):
        await observer.run(in_advance=False)
    if ending == "deletion":
        observer.saw_pod(None, POD, True)
    await observer.finish()
    return Journal(written)


def unaccounted(journal):
    """The times of the lines that are neither in the journal nor in one of its gaps."""
    kept = {line.text for line in journal.of(LogLine)}
    gaps = journal.of(LogGap)
    lost = (t for t, text in log_until(20) if text not in kept)
    return [t for t in lost if not any(gap.t - 1e-6 <= t <= gap.end + 1e-6 for gap in gaps)]


async def test_the_lines_around_a_fault_and_a_new_leader_reach_the_page(autojump_clock):
    journal = await observe()
    texts = [line.text for line in journal.of(LogLine)]
    assert len(texts) == len(set(texts)) < 20 * RATE / 4
    assert len(texts) + sum(gap.lines for gap in journal.of(LogGap)) == 20 * RATE
    page = pods_section(journal).markup
    near = [f"item-{int(t * RATE) + offset}\n" for t in (5.5, 15.5) for offset in (-40, 0, 40)]
    assert [
        text for text in (FAILED_RENEWAL, "lines are left out", *near) if text not in page
    ] == []


@pytest.mark.parametrize(
    "options",
    [{"sees_files": False}, {"rotates": True}, {"ending": "deletion"}, {"ending": "outage"}],
)
async def test_lines_that_cannot_be_read_leave_a_marked_gap(options, autojump_clock):
    journal = await observe(**options)
    assert unaccounted(journal) == []
    assert "lines may be missing" in pods_section(journal).markup


@pytest.mark.parametrize("seed", range(10))
def test_each_line_is_either_kept_or_counted_in_its_place(seed):
    rng = random.Random(seed)
    words = ["".join(rng.choices("abcdef", k=5)) for _ in range(rng.randrange(1, 500))]
    lines = [LogLine(n, "n/a/c", rng.choice(words)) for n in range(rng.randrange(3000))]
    moments = [rng.uniform(0, len(lines)) for _ in range(rng.randrange(30))]
    kept = list(abridged(lines, moments, 20))
    spans = [(r.t, r.end, r.lines) if isinstance(r, LogGap) else (r.t, r.t, 1) for r in kept]
    assert [t for first, last, _ in spans for t in range(first, last + 1)] == [r.t for r in lines]
    assert sum(count for *_, count in spans) == len(lines)
    assert all(lines[int(moment)] in kept for moment in moments)
