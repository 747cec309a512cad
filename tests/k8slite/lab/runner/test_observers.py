"""Observers follow the files of components, and look at conditions."""

import contextlib
import logging
import types

import pytest
import trio

from k8slite.cluster.processes import reports
from k8slite.cluster.processes.logs import JsonLines
from k8slite.lab.base.commands import CommandResult
from k8slite.lab.checkers.table import EXPECTATION
from k8slite.lab.journal import FaultStarted, Finding, JournalWriter, LeaseWrite, LogLine, PodEvent
from k8slite.lab.journal.records import ContainerExit
from k8slite.lab.runner.observers import look
from k8slite.lab.runner.observers.components import Components
from k8slite.lab.runner.observers.pods import PodObserver
from k8slite.lab.runner.observers.sources import file_reports
from k8slite.lab.world import Report


async def test_files_are_followed_from_their_end_and_through_rotation(tmp_path, monkeypatch):
    monkeypatch.setattr(reports, "FILE_BYTES", 200)
    report = reports.ReportFile(tmp_path / "raftkv-1.records")
    report("count", {"number": -1})
    heard = []
    with file_reports(tmp_path) as collect:
        before = trio.current_time()
        for number in range(30):
            report("count", {"number": number})
            heard += collect()
        line = JsonLines("a").format(logging.makeLogRecord({"msg": "hello", "levelname": "INFO"}))
        with (tmp_path / "kubelet-1.log").open("wb", buffering=0) as log:
            log.write(line[:20].encode())
            assert collect() == []
            log.write(line[20:].encode() + b"\nnot JSON \xff\n")
        logged = collect()
    assert [each.fields["number"] for each in heard] == list(range(30))
    assert all(before - 1 < each.time < trio.current_time() + 1 for each in heard + logged)
    assert [(each.source, each.fields["text"]) for each in logged] == [
        ("kubelet-1", "hello"),
        ("kubelet-1", "not JSON \ufffd"),
    ]


async def test_a_crash_is_a_finding_once_for_each_component():
    journal, records = JournalWriter(None, lambda: 0.0), []
    journal.listeners.append(records.append)
    lines = [("a", "error"), ("b", "critical"), ("b", "critical")]
    await Components(journal).hear(
        Report(0.0, name, "log", {"text": f"{name} failed", "level": level})
        for name, level in lines
    )
    found = [each for each in records if isinstance(each, Finding)]
    assert found == [Finding(0.0, "no crash", "fail", "b failed")]


async def test_an_error_that_a_component_has_survived_is_a_finding():
    journal = JournalWriter(None, lambda: 0.0)
    records = []
    journal.listeners.append(records.append)
    report = Report(0.0, "scheduler-1", "itemFailed", {"text": "it failed on n/p"})
    await Components(journal).hear([report, report])
    assert records == [Finding(0.0, "no internal error", "fail", "scheduler-1: it failed on n/p")]


def test_a_component_does_not_fail_if_its_records_cannot_be_written(tmp_path):
    report = reports.ReportFile(tmp_path / "later" / "a.records")
    report("role", {"term": 1})
    (tmp_path / "later").mkdir()
    report("role", {"term": 2})
    assert (tmp_path / "later" / "a.records").read_text().endswith('"role",{"term":2}]\n')


async def test_floods_of_lines_and_writes_are_thinned():
    journal, written = JournalWriter(None, iter([0.0, 9.0]).__next__), []
    journal.listeners.append(written.append)
    line = Report(1.5, "a", "log", {"text": "again", "level": "info"})
    write = {"lease": "a/b", "holder": "x", "transitions": 1}
    writes = [Report(1.5, "a", "leaseWrite", {**write, "revision": n}) for n in (5, 9, 7)]
    await Components(journal).hear([line] * 80 + writes)
    assert written[50:] == [LeaseWrite(1.5, "a/b", "x", 9, 1), LogLine(2.0, "a", "(30 more lines)")]


async def test_a_flood_of_lines_neither_holds_up_a_load_nor_is_cut_short(mock_clock):
    journal, written = JournalWriter(None, trio.current_time), []
    journal.listeners += [written.append, lambda _: mock_clock.jump(0.004)]
    lines = [Report(0.0, f"a-{n}", "log", {"text": "no", "level": "info"}) for n in range(500)]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(Components(journal).hear, lines)
        await trio.sleep(0.5)
        answered = trio.current_time()
        nursery.cancel_scope.cancel()
    assert answered < 0.6
    assert len(written) == 500


async def test_the_logs_of_a_crashed_pod_are_recorded_once_with_those_of_its_last_container(
    autojump_clock,
):
    journal, written = JournalWriter(None, trio.current_time), []
    journal.listeners.append(written.append)

    async def raw(method, path):
        text = b"before" if "previous=true" in path else b"after \xff"
        body = b"1970-01-01T00:00:01Z earlier run\n1970-01-01T00:01:41.5Z %s\nno time\n" % text
        return types.SimpleNamespace(status=200, body=body)

    async def no_events(kind, namespace):
        return types.SimpleNamespace(items=[])

    def pod(name, restarts):
        status = {"containerStatuses": [{"name": "c", "restartCount": restarts}]}
        return {"metadata": {"name": name, "namespace": "n", "uid": name}, "status": status}

    world = types.SimpleNamespace(kind="processes", host=types.SimpleNamespace(now=lambda: 100.0))
    observer = PodObserver(world, types.SimpleNamespace(raw=raw, list=no_events), journal)
    await trio.sleep(5)
    observer.saw_pod(None, pod("quiet", 3), False)
    observer.saw_pod(pod("a", 0), pod("a", 1), False)
    with trio.move_on_after(3):
        await observer.run(in_advance=True)
    await observer.finish()
    assert written == [
        PodEvent(5.0, "n/a", "Restarted", "restart 1 of the container c", True),
        LogLine(1.5, "n/a/c", "before"),
        LogLine(1.5, "n/a/c", "after \ufffd"),
    ]
    observer.saw_pod(None, pod("quiet", 3), True)
    observer.saw_pod(None, pod("a", 1), True)
    observer.saw_record(FaultStarted(9.0, 1, "chaos-mesh", "pod-kill", ("n/quiet",)))
    assert [line.source for line in written[3:]] == ["n/quiet/c"]


@pytest.mark.parametrize("ending", ["finish", "cancellation"])
async def test_a_long_log_does_not_hold_up_a_fault_and_is_recorded_in_order(ending, autojump_clock):
    journal, written = JournalWriter(None, trio.current_time), []
    journal.listeners += [written.append, lambda _: autojump_clock.jump(0.004)]

    async def raw(method, path):
        body = b"".join(b"1970-01-01T00:00:01Z %d\n" % n for n in range(150))
        return types.SimpleNamespace(status=200, body=body)

    async def no_events(kind, namespace):
        return types.SimpleNamespace(items=[])

    world = types.SimpleNamespace(kind="processes", host=types.SimpleNamespace(now=lambda: 0.0))
    observer = PodObserver(world, types.SimpleNamespace(raw=raw, list=no_events), journal)
    status = {"containerStatuses": [{"name": "c"}]}
    pod = {"metadata": {"name": "a", "namespace": "n"}, "spec": {}, "status": status}
    observer.saw_pod(None, pod, False)
    with trio.move_on_after(1.5):
        await observer.run(in_advance=True)
    observer.saw_record(FaultStarted(1.5, 1, "pause", "pause", ("n/a",)))
    assert trio.current_time() < 1.6
    with trio.move_on_after(0.1):
        await (observer.finish() if ending == "finish" else observer.run(in_advance=True))
    assert [line.text for line in written] == [str(n) for n in range(150)]


async def test_an_exit_is_recorded_once_and_with_its_own_log_although_the_status_lags(
    autojump_clock,
):
    journal, written = JournalWriter(None, trio.current_time), []
    journal.listeners.append(written.append)
    old = b"1970-01-01T00:00:01Z panic: torn\n" + b"1970-01-01T00:00:02Z \tframe\n" * 900

    async def raw(method, path):
        new = b"1970-01-01T00:00:02.%dZ running\n" % journal.now()
        return types.SimpleNamespace(status=200, body=old if "previous=true" in path else new)

    ended = {"exitCode": 2, "containerID": "1", "finishedAt": "1970-01-01T00:00:02Z"}
    status = {"containerStatuses": [{"name": "c", "state": {"terminated": ended}}]}
    world = types.SimpleNamespace(kind="processes", host=types.SimpleNamespace(now=lambda: 0.0))
    observer = PodObserver(world, types.SimpleNamespace(raw=raw), journal)
    await trio.sleep(3)
    observer.saw_pod(None, {"metadata": {"name": "a", "namespace": "n"}, "status": status}, False)
    observer.include("n/a")
    with trio.move_on_after(4):
        await observer.run(in_advance=True)
    assert [each.logged for each in written if type(each) is ContainerExit] == [(1, 2)]
    assert LogLine(1, "n/a/c", "panic: torn") in written


async def test_a_log_is_read_in_advance_only_after_a_change_or_a_failed_read(autojump_clock):
    reads = []

    async def raw(method, path):
        reads.append(trio.current_time())
        return types.SimpleNamespace(status=503 if len(reads) == 1 else 200, body=b"")

    world = types.SimpleNamespace(
        kind="processes",
        host=types.SimpleNamespace(now=lambda: 0.0),
        log_sizes=lambda pod: {"0.log": 10 if trio.current_time() < 6 else 20},
    )
    journal = JournalWriter(None, trio.current_time)
    observer = PodObserver(world, types.SimpleNamespace(raw=raw), journal)
    status = {"containerStatuses": [{"name": "c"}]}
    observer.saw_pod(None, {"metadata": {"name": "a", "namespace": "n"}, "status": status}, False)
    with trio.move_on_after(10):
        await observer.run(in_advance=True)
    assert reads == [1, 2, 6]


def world_with(answer):
    """A world whose Services give this answer, and whose commands print their text and fail."""

    async def connect():
        if isinstance(answer, OSError):
            raise answer
        ours, theirs = trio.testing.memory_stream_pair()
        await theirs.send_all(answer)
        return ours

    async def reach_service(namespace, name, port):
        assert (namespace, name, port) == ("default", "web", "")
        return connect

    async def run_command(command, directory):
        return CommandResult(3, command)

    return types.SimpleNamespace(
        open_api=contextlib.nullcontext, reach_service=reach_service, run_command=run_command
    )


def response(status):
    return b"HTTP/1.1 %d X\r\nContent-Length: 4\r\n\r\nwell" % status


@pytest.mark.parametrize(
    ("entry", "answer", "ok", "seen"),
    [
        ({"http": "web"}, response(200), True, "status 200"),
        ({"http": "web"}, response(503), False, "status 503"),
        ({"http": {"service": "web", "status": 503}}, response(503), True, "status 503"),
        ({"http": {"service": "web", "contains": "ok"}}, response(200), False, "lacks 'ok'"),
        ({"http": "web"}, b"SSH-2.0\r\n", False, "connection lost"),
        ({"http": "web"}, OSError(111, "Connection refused"), False, "Connection refused"),
        ({"http": {"service": "web", "timeout": "2s"}}, b"", False, "no answer within 2s"),
        ({"command": "said"}, None, False, "exit code 3, not 0\nsaid"),
        ({"command": {"run": "said", "exitCode": 3, "contains": "ai"}}, None, True, "exit code 3"),
        ({"command": {"run": "said", "exitCode": 3, "contains": "x"}}, None, False, "lacks 'x'"),
    ],
)
async def test_a_look_says_what_it_saw(entry, answer, ok, seen, autojump_clock):
    found = await look(EXPECTATION.read(entry), world_with(answer))
    assert (found.ok, seen in found.seen) == (ok, True), found
