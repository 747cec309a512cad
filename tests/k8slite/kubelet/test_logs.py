"""Container logs: CRI's line format, the options of `kubectl logs`, following, rotation."""

from __future__ import annotations

import io
import os
from pathlib import Path

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from k8slite.kubelet.containers.messages import termination_message
from k8slite.kubelet.runtime.interface import ContainerState, ContainerStatus
from k8slite.kubelet.runtime.shim.log import Log
from k8slite.kubelet.serving.logs import (
    Line,
    LogFilter,
    LogOptions,
    follow_log,
    parse_line,
    tail_offset,
)


def stamp(second: int) -> str:
    return f"2026-01-02T03:04:{second:02d}.000000001Z"


def entry(second: int, text: str, stream: str = "stdout", tag: str = "F") -> str:
    return f"{stamp(second)} {stream} {tag} {text}\n"


FILE = (
    entry(1, "one")
    + entry(2, "oops", "stderr")
    + entry(3, "long ", tag="P")
    + entry(3, "line")
    + entry(4, "")
).encode()


def shown(options: LogOptions, data: bytes = FILE) -> str:
    return LogFilter(options).feed(data).decode()


def test_lines() -> None:
    assert parse_line(b"T stdout F a b") == Line(b"T", b"stdout", False, b"a b")
    assert parse_line(b"T stderr P ") == Line(b"T", b"stderr", True, b"")
    for bad in (b"", b"x", b"T stdin F x", b"T stdout X x"):
        assert parse_line(bad) is None


def test_options() -> None:
    assert shown(LogOptions()) == "one\noops\nlong line\n\n"
    assert shown(LogOptions(stream="Stderr")) == "oops\n"
    assert shown(LogOptions(since="2026-01-02T03:04:03Z")) == "long line\n\n"
    assert shown(LogOptions(limit_bytes=6)) == "one\noo"
    assert shown(LogOptions(timestamps=True)).splitlines() == [
        f"{stamp(1)} one",
        f"{stamp(2)} oops",
        f"{stamp(3)} long line",
        f"{stamp(4)} ",
    ]


@given(st.lists(st.integers(1, 40)))
def test_any_cut_shows_the_same(cuts: list[int]) -> None:
    filter_ = LogFilter(LogOptions(timestamps=True))
    out, at = b"", 0
    for size in [*cuts, len(FILE)]:
        out += filter_.feed(FILE[at : at + size])
        at += size
    assert out.decode() == shown(LogOptions(timestamps=True))


TEXTS = st.sampled_from(["", "a", " ", "1 stdout F x", "\r"])
ENTRIES = st.builds(
    entry, st.just(1), TEXTS, st.sampled_from(["stdout", "stderr", "?"]), st.sampled_from("FFFP")
)


@given(st.lists(st.lists(ENTRIES, max_size=4)), st.booleans())
def test_a_selection_of_all_lines_shows_what_no_selection_does(chunks, timestamps) -> None:
    plain = LogFilter(LogOptions(timestamps=timestamps))
    selecting = LogFilter(LogOptions(timestamps=timestamps, since="2000-01-01T00:00:00Z"))
    for chunk in ("".join(entries).encode() for entries in chunks):
        assert plain.feed(chunk) == selecting.feed(chunk)


@given(st.lists(st.text("ab", max_size=5), max_size=12), st.integers(0, 15), st.booleans())
def test_tail_counts_only_complete_lines(lines: list[str], count: int, ended: bool) -> None:
    text = "\n".join(lines) + ("\n" if ended and lines else "")
    data = text.encode()
    whole = data.split(b"\n")
    expected = b"\n".join(whole[-count - 1 :])
    assert data[tail_offset(io.BytesIO(data), count) :] == expected


@pytest.mark.parametrize("count", [1, 999, 1000, 20000, 30000])
def test_tail_of_a_long_file(count: int) -> None:
    lines = [f"line {number}\n".encode() for number in range(25000)]
    data = b"".join(lines)
    assert data[tail_offset(io.BytesIO(data), count) :] == b"".join(lines[-count:])


async def collect(path: Path, options: LogOptions, running: list[bool]) -> str:
    async def is_running() -> bool:
        return running.pop(0) if running else False

    return b"".join([piece async for piece in follow_log(path, options, is_running)]).decode()


async def test_reading_a_file(tmp_path: Path) -> None:
    path = tmp_path / "0.log"
    path.write_bytes(FILE)
    assert await collect(path, LogOptions(), []) == "one\noops\nlong line\n\n"
    assert await collect(path, LogOptions(tail_lines=1), []) == "\n"
    assert await collect(path, LogOptions(tail_lines=0), []) == ""
    assert await collect(path, LogOptions(limit_bytes=3), []) == "one"
    assert await collect(path, LogOptions(limit_bytes=0), []) == ""


@pytest.mark.parametrize("count", [0, 1, 2])
@pytest.mark.parametrize("follow", [False, True])
async def test_tail_omits_later_lines_unless_it_follows(tmp_path, monkeypatch, count, follow):
    path = tmp_path / "0.log"
    log = Log(str(path), 1 << 20, 3)
    log.feed("stdout", b"a\nb\nc\n")

    def find_tail_and_write(file, lines):
        offset = tail_offset(file, lines)
        log.feed("stdout", b"late\n")
        return offset

    monkeypatch.setattr("k8slite.kubelet.serving.logs.tail_offset", find_tail_and_write)
    text = await collect(path, LogOptions(tail_lines=count, follow=follow), [])
    assert text.split() == ["a", "b", "c"][3 - count :] + ["late"] * follow


async def test_following_until_the_container_ends(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    log = Log(str(tmp_path / "0.log"), 1 << 20, 3)
    log.feed("stdout", b"first\n")
    running = True
    out: list[bytes] = []

    async def is_running() -> bool:
        return running

    async def follow() -> None:
        async for piece in follow_log(tmp_path / "0.log", LogOptions(follow=True), is_running):
            out.append(piece)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow)
        await trio.sleep(1)
        assert b"".join(out) == b"first\n"
        log.feed("stderr", b"second\nhalf")
        await trio.sleep(1)
        log.end("stderr")
        running = False
    assert b"".join(out) == b"first\nsecond\nhalf"  # unchanged


async def test_following_over_a_rotation(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    log = Log(str(tmp_path / "0.log"), 400, 3)
    running = True
    out: list[bytes] = []

    async def is_running() -> bool:
        return running

    async def follow() -> None:
        async for piece in follow_log(tmp_path / "0.log", LogOptions(follow=True), is_running):
            out.append(piece)

    expected = b"".join(b"line %d\n" % number for number in range(60))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow)
        for number in range(60):
            log.feed("stdout", b"line %d\n" % number)
            await trio.sleep(0.3)
        await trio.sleep(1)
        running = False
    assert b"".join(out) == expected
    assert sorted(os.listdir(tmp_path)) == ["0.log", "0.log.1", "0.log.2"]
    assert all(entry.stat().st_size <= 400 for entry in os.scandir(tmp_path))


def test_long_lines_are_cut_in_parts(tmp_path: Path) -> None:
    log = Log(str(tmp_path / "0.log"), 1 << 20, 3)
    text = b"x" * 40000
    log.feed("stdout", text[:30000])
    log.feed("stdout", text[30000:] + b"\nnext\n")
    data = (tmp_path / "0.log").read_bytes()
    assert max(len(line) for line in data.splitlines()) < 17000
    assert shown(LogOptions(), data) == text.decode() + "\nnext\n"


@pytest.mark.parametrize(("said", "expected"), [(b"DONE", "DONE"), (b"a\nDONE\n", "a\nDONE\n")])
async def test_a_message_from_the_log_is_what_was_written(
    tmp_path: Path, said: bytes, expected: str
) -> None:
    log = Log(str(tmp_path / "0.log"), 1 << 20, 3)
    log.feed("stdout", said)
    log.end("stdout")
    (tmp_path / "message").touch()
    status = ContainerStatus(
        *("id", "sandbox", "uid", "main", 0, ContainerState.EXITED, "busybox", "image", 0.0),
        exit_code=1,
        log_path=str(tmp_path / "0.log"),
        termination_message_file=str(tmp_path / "message"),
    )
    container = {"terminationMessagePolicy": "FallbackToLogsOnError"}
    assert await termination_message(container, status) == expected


def test_dockers_json_lines_are_read_as_cri_dockerd_leaves_them() -> None:
    lines = (
        b'{"log":"one \\u003c ","stream":"stdout","time":"2026-01-01T00:00:00.1Z"}\n'
        b'{"log":"cut off\n'
        b'{"log":"two\\n","stream":"stdout","time":"2026-01-01T00:00:00.2Z"}\n'
    )
    shown = LogFilter(LogOptions(timestamps=True)).feed(lines)
    assert shown == b"2026-01-01T00:00:00.1Z one < two\n"
