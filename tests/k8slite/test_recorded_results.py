"""Pages show what a benchmark has measured, without its targets."""

import json

from k8slite.codegen.results import with_results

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
