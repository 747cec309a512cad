"""Journals are read as they were written, and damage is noticed."""

import gzip
import io
import random
from pathlib import Path

import orjson
import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import (
    JournalError,
    JournalWriter,
    LogLine,
    Note,
    Op,
    Run,
    read_journal,
    read_records,
)
from k8slite.lab.journal.codec import TYPES, decode, encode
from tests.k8slite.lab.journals import RECORDS, troubles

LINES = [encode(record) for record in RECORDS]


def test_records_are_read_as_they_were_written():
    assert [encode(record) for record in read_records(LINES)] == LINES
    assert decode(encode(Op(1, 2, 3.0000004, "a", "get", "ok"))) == Op(1, 2, 3, "a", "get", "ok")


def test_any_text_stays_in_one_line():
    line = encode(LogLine(1.0, "a", "two\nlines \x00 \udcff \u2028"))
    assert line.count(b"\n") == 1
    assert decode(line).text == "two\nlines \x00 ? \u2028"


def test_the_writer_counts_from_its_start_and_tells_listeners():
    clock, file, heard = iter([100.0, 102.5]), io.BytesIO(), []
    writer = JournalWriter(file, clock.__next__)
    writer.listeners.append(heard.append)
    writer.write(Note(writer.now(), "hello"))
    assert heard == [Note(2.5, "hello")]
    assert file.getvalue() == b'{"type":"note","t":2.5,"text":"hello"}\n'


@pytest.mark.parametrize(
    "saved",
    [
        gzip.compress,
        lambda data: b"\xef\xbb\xbf" + data.replace(b"\n", b"\r\n") + b"\r\n",
        lambda data: data.rstrip(),
        lambda data: data.replace(b'"t":', b'"later":[1],"t":') + b'{"type":"later"}\n',
    ],
    ids=["gzip", "windows", "no last newline", "unknown fields and types"],
)
def test_a_file_as_people_save_it_has_the_same_verdict(tmp_path, saved):
    (tmp_path / "journal").write_bytes(saved(b"".join(LINES)))
    verdict = judge(read_journal(tmp_path / "journal"))
    assert (verdict, verdict.result) == (judge(read_journal(LINES)), "pass")


@pytest.mark.parametrize(
    ("lines", "words"),
    [
        ([], "it is empty"),
        ([b"apiVersion: v1\n"], "does not begin a journal"),
        (LINES[1:], "does not begin a journal"),
        ([encode(Run(version=2))], "version 2.*upgrade"),
        (LINES + LINES, "a second run begins"),
    ],
    ids=range(5),
)
def test_what_is_no_journal_is_refused(lines, words):
    with pytest.raises(JournalError, match=words):
        read_journal(lines)


def in_order_of_writing():
    lines = sorted(LINES[1:], key=lambda line: (r := orjson.loads(line)).get("end", r["t"]))
    return [LINES[0], *lines]


def test_a_good_run_that_is_cut_or_damaged_anywhere_is_inconclusive():
    rng, lines = random.Random(0), in_order_of_writing()
    data = b"".join(lines)
    for _ in range(30):
        cut = read_journal(io.BytesIO(data[: rng.randrange(len(lines[0]), len(data) - 5)]))
        assert judge(cut).result == "inconclusive", judge(cut).reason
        start = rng.randrange(len(lines[0]), len(data))
        zeroed = data[:start] + bytes(4096) + data[start + 4096 :]
        verdict = judge(read_journal(io.BytesIO(zeroed)))
        assert verdict.result == "inconclusive", verdict.reason


def test_a_violation_before_the_cut_still_fails():
    twin = b'{"type":"roleChanged","t":3,"member":"raft-3","role":"leader","term":2}\n'
    assert judge(read_journal([*in_order_of_writing()[:500], twin, b'{"ty'])).result == "fail"


def test_a_journal_of_the_first_release_keeps_its_verdict():
    verdict = judge(read_journal(Path(__file__).parent / "data/journal-version-1.jsonl.gz"))
    assert troubles(verdict) == {"errors": "fail", "http": "fail"}
    kept = "writes checksums healthy writeGap failover recovery/http recovery/api latency object"
    assert {verdict.check(name).result for name in kept.split()} == {"pass"}


def test_the_manual_names_every_record_and_field():
    page = (Path(__file__).parents[4] / "docs/reference/journal-records.md").read_text()
    for name, kind in TYPES.items():
        (row,) = (line for line in page.splitlines() if line.startswith(f"- **`{name}`**: "))
        assert [field for field in kind._fields[1:] if f"`{field}`" not in row] == [], name
