"""Pages show what a benchmark has measured, without its targets."""

import json

import pytest

from k8slite.codegen.comparisons import Comparison, values_table
from k8slite.codegen.results import record, with_results

OUTPUT = [
    "# 3 members",
    "LOAD  TARGET  RATE  MET",
    "puts   >= 10    12  yes",
    "gets   >= 20    19   NO",
    "under 60 s: met; load 1.3",
]


def shown(directory, marker):
    result = {"command": "bench", "machine": "a machine", "load_before": 0, "output": OUTPUT}
    (directory / "rates.json").write_text(json.dumps(result))
    page = with_results(f"<!-- result: {marker} -->\nold\n<!-- end -->", directory)
    assert with_results(page, directory) == page
    return page.split("```")[1].splitlines()[2:]


def test_targets_are_left_out(tmp_path):
    assert shown(tmp_path, "rates") == ["# 3 members", "LOAD  RATE", "puts    12", "gets    19"]


def test_a_page_can_leave_out_rows(tmp_path):
    assert shown(tmp_path, "rates without ^puts") == ["# 3 members", "LOAD  RATE", "gets    19"]


@pytest.mark.slow
def test_any_command_can_be_recorded_in_version_1(tmp_path):
    record(tmp_path / "a.json", ["echo", "12"])
    assert json.loads((tmp_path / "a.json").read_text())["version"] == 1
    assert "$ echo 12\n12\n" in with_results("<!-- result: a -->\n<!-- end -->", tmp_path)


@pytest.mark.parametrize("text", ['{"version": 3}', "{"])
def test_an_unreadable_result_is_named(tmp_path, text):
    (tmp_path / "a.json").write_text(text)
    with pytest.raises(ValueError, match=r"a\.json .* record it again"):
        with_results("<!-- result: a -->\n<!-- end -->", tmp_path)


@pytest.mark.parametrize(
    ("ours", "theirs", "is_paired", "verdict"),
    [
        ([13, 26, 40], [10, 20, 30], True, "better"),
        ([13, 26, 40], [10, 20, 30], False, "within noise"),
        ([10, 11, 12], [50, 60, 70], False, "worse"),
        ([11, 12, 30], [10, 10, 10], True, "within noise"),
        ([20] * 9 + [9], [10] * 10, True, "better"),
        ([101, 101, 101], [100, 100, 100], True, "within noise"),
        ([5], [10], True, "worse in one run"),
    ],
)
def test_only_a_significant_difference_counts(ours, theirs, is_paired, verdict):
    found = Comparison("puts/s", ours, theirs, higher_is_better=True, is_paired=is_paired)
    assert found.verdict == verdict


@pytest.mark.parametrize(("higher_is_better", "verdict"), [(True, "worse"), (False, "better")])
def test_a_table_says_whether_the_lower_value_is_better(higher_is_better, verdict):
    found = Comparison("work", [5, 5, 4], [10, 10, 10], higher_is_better=higher_is_better)
    row = f"| work | 5.00 (4.00 to 5.00) | 10.0 (10.0 to 10.0) | {verdict} |"
    assert values_table("etcd", [found])[-1] == row
