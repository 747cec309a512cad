"""The benchmark's pages in Chromium, at the width of a phone."""

import base64
import json
from pathlib import Path
from xml.etree import ElementTree

import pytest

from raftkv.bench.report import decision_page, quorum_table
from tests.browser import open_browser
from tests.raftkv.bench.test_plot import overlapping, words
from tests.raftkv.bench.test_recommendation import THREE_SITES, predicted_results

pytestmark = [pytest.mark.tool("chromium"), pytest.mark.slow]

FONT_PIXELS = 12


@pytest.fixture(scope="module")
def browser():
    with open_browser() as opened:
        yield opened


def show(browser, directory, page):
    (directory / "report.html").write_text(page)
    browser.open((directory / "report.html").as_uri(), width=375)
    assert browser.problems == []


def grid_results():
    return json.loads((Path(__file__).parent / "grid-1.6.json").read_text())


def test_the_cost_of_members_comes_first_with_its_caveats(browser, tmp_path):
    show(browser, tmp_path, quorum_table.render(grid_results()))
    banner = browser.text(".banner")
    for text in ("3 members survive 1 failure", "overstates the cost", "raftkv bench --failures"):
        assert text in banner
    assert "overstates" not in quorum_table.render(grid_results() | {"hosts": ["a", "b", "c"]})


def test_the_charts_stay_readable_and_name_their_scale(browser, tmp_path):
    show(browser, tmp_path, quorum_table.render(grid_results()))
    assert not browser.is_cut_off("main")
    images = browser.evaluate("[...document.images].map(each => [each.src, each.width])")
    assert len(images) == 2
    for source, width in images:
        chart = ElementTree.fromstring(base64.b64decode(source.partition(",")[2]))
        assert FONT_PIXELS * width / float(chart.attrib["viewBox"].split()[2]) > 10
        assert "logarithmic scale" in words(chart)
        assert overlapping(chart) == []


async def test_the_decision_table_shows_every_cluster(browser, tmp_path, monkeypatch):
    results = await predicted_results(monkeypatch, f"{THREE_SITES} --compare etcd")
    show(browser, tmp_path, decision_page.render(results))
    assert not browser.is_cut_off("main")
    cells = "[...document.querySelector('tbody tr').cells].slice(1)"
    labels = browser.evaluate(f"{cells}.map(cell => getComputedStyle(cell, '::before').content)")
    assert len(set(labels)) == len(results["results"]) == 4
