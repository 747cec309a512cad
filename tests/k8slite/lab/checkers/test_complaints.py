"""A quotation is a warning or an error with a message, from the container that failed."""

import pytest

from k8slite.lab.checkers.complaints import best_complaint
from k8slite.lab.checkers.log_excerpts import log_excerpt
from k8slite.lab.journal import Journal, LogLine
from k8slite.lab.journal.fatal_errors import fatal_error
from k8slite.lab.journal.records import ContainerExit
from k8slite.lab.journal.verdict import Subject
from tests.k8slite.lab.checkers.test_explanations import BANNER, A, fault, life

WARNING = "[7] 2020/01/01 10:00:00.1 [WRN] The stream's checksums do not match"
ERLANG = "2020-01-01 10:00:00.000000+00:00 [error] <0.9.0> "


def logged(start, texts, container="c"):
    return [LogLine(start + n / 1000, f"{A}/{container}", text) for n, text in enumerate(texts)]


def journal_of(*records):
    return Journal([*fault(1, "kill", 1.0, 1.1), *records])


@pytest.mark.parametrize(
    "later",
    [
        "0 [Note] the error log has a timeout of 5",
        "[7] [INF] Recovery failed over 0 messages",
        'level=info msg="unable to find a newer version"',
        '{"s":"I","msg":"Error receiving request from client"}',
        "1:M 01 Jan 2020 10:00:00.123 * Unable to resynchronize partially",
        "LOG:  invalid record length",
        ERLANG,
        f"{ERLANG}=====",
        "E0101 10:00:00.000000 1 main.go:12] ",
        "0 [ERROR] Aborting",
        "12 [Warning] Aborted connection 12 to db (Got an error reading communication packets)",
        "FATAL:  the database system is starting up",
        "WARNING: overcommit is off on host-2",
    ],
)
def test_no_banner_bare_prefix_or_line_that_our_client_caused_is_quoted(later):
    before = logged(0.0, ["WARNING: overcommit is off on host-1"])
    assert best_complaint(journal_of(*before, *logged(5.0, [later])), [A]) is None
    assert best_complaint(journal_of(*before, *logged(5.0, [WARNING, later])), [A]).text == WARNING


def test_the_container_that_failed_is_quoted_and_not_its_sidecar():
    sidecar = logged(4.0, ["ERROR: the metrics are late"] * 2000, "exporter")
    journal = journal_of(*life(5.0, [WARNING], 1), *sidecar)
    assert best_complaint(journal, [A]).text == WARNING


def test_a_crash_is_quoted_by_its_message_if_each_line_has_a_prefix():
    texts = ["", "BOOT FAILED", "====", "ERROR: no port mapper", "", "    reason: address", ""]
    assert fatal_error([ERLANG + text for text in texts]).endswith("ERROR: no port mapper")


def test_an_excerpt_prefers_a_warning_to_a_nearer_banner_and_to_an_init_container():
    init = logged(4.0, ["chown: Permission denied"], "init")
    init.append(ContainerExit(4.0, A, "init", 0, "Completed", (4.0, 4.0)))
    art = [f"[7] [INF] {'_|' * n}" for n in range(9)]
    journal = journal_of(*init, *logged(5.0, [*art, *BANNER, WARNING]))
    texts = [line.text for line in log_excerpt(journal, 5.0, Subject.APPLICATION)]
    assert WARNING in texts
    assert not {init[0].text, *art} & set(texts)
