"""The drawing of an anomaly in the report."""

import re
from xml.etree import ElementTree

import pytest

from k8slite.lab import journal as r
from k8slite.lab.checkers import judge
from k8slite.lab.report import write_report
from tests.browser import open_browser
from tests.k8slite.lab.kits.history.transactions.histories import calls_of, lines_of

MARKUP = "<img src=x id=planted>"


def report(directory, lines):
    """The page of a history with a line each 10 ms, one fault during it, and one long after."""
    calls = calls_of({**line, "time": n * 10**7} for n, line in enumerate(lines))
    journal = r.Journal(
        [
            r.Run(name="db", world="history", always=False),
            r.LoadStarted(0.0, "append", "append", app="db"),
            r.ClientStarted(0.0, "append", "1", "default/db-0"),
            r.FaultStarted(0.012, 1, "partition", "partition leader:db"),
            r.FaultEnded(0.5, 1),
            r.FaultStarted(0.9, 2, "kill", "kill db-2"),
            *calls,
            r.End(1.0),
        ]
    )
    return write_report(journal, judge(journal), directory)


def drawings(page):
    card = re.search(r'<section class="[^"]*anomaly.*?</section>', page.read_text(), re.DOTALL)[0]
    return card, [ElementTree.fromstring(each) for each in re.findall("<svg.*?</svg>", card)]


def test_a_cycle_is_drawn_beside_the_faults_of_its_time(tmp_path):
    card, (cycle, moment) = drawings(report(tmp_path, lines_of("x= y+1", "y= x+2")))
    assert "Write skew" in card
    assert [each.text for each in cycle.findall("text[@class='operation strong']")] == [
        'read key "x" = []',
        'append 1 to key "y"',
        'read key "y" = []',
        'append 2 to key "x"',
    ]
    assert len(cycle.findall("path[@class='arrow']")) == 2
    assert "committed, process 1 (at db-0)" in cycle.itertext()
    assert "partition leader:db" in moment.itertext()
    assert "kill db-2" not in card


def test_a_long_cycle_is_only_told(tmp_path):
    keys = "abcdefghij"
    ring = [f"{key}= {keys[at - 1]}+1" for at, key in enumerate(keys)]
    card, found = drawings(report(tmp_path, lines_of(*ring)))
    assert (found, card.count("<li>")) == ([], len(keys))


@pytest.mark.slow
@pytest.mark.tool("chromium")
def test_the_texts_stay_within_their_boxes_and_stay_text(tmp_path):
    lines = lines_of("x= y+1 " + "z= " * 20, "y= x+2")
    for line in lines:
        line["value"] = [[f, MARKUP * 3 if key == "x" else key, v] for f, key, v in line["value"]]
    outside = """[...document.querySelectorAll(".anomaly .operation")].filter(text => {
      const own = text.getBBox();
      return ![...document.querySelectorAll(".anomaly .box")].map(box => box.getBBox()).some(box =>
        box.x < own.x && own.x + own.width < box.x + box.width && own.y + own.height < box.height);
    }).length"""
    with open_browser() as browser:
        browser.open(report(tmp_path, lines).as_uri())
        browser.settle()
        assert MARKUP in browser.text(".anomaly")
        assert browser.evaluate("document.getElementById('planted')") is None
        assert browser.evaluate(outside) == 0
        assert browser.problems == []
