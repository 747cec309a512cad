"""Tests are skipped for what is really missing, and the summary says how to enable them."""

import sys

import pytest

from tests import needs
from tests.environments import ENVIRONMENTS, run_as
from tests.ordinary import PROJECT


@pytest.mark.parametrize(
    ("ci", "is_privileged", "outcome"),
    [("true", True, pytest.fail), ("true", False, pytest.skip), ("", True, pytest.skip)],
)
def test_a_missing_tool_fails_only_the_root_run_of_ci(monkeypatch, ci, is_privileged, outcome):
    monkeypatch.setenv("CI", ci)
    monkeypatch.setattr(needs, "is_privileged", lambda: is_privileged)
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception)) as raised:
        needs.require_tool("no-such-program")
    assert raised.type is outcome.Exception


@pytest.mark.root
@pytest.mark.parametrize(("name", "expected"), [("root", True), ("docker", False)])
def test_root_is_not_privileged_in_a_default_container(tmp_path, name, expected):
    (tmp_path / "k8slite").symlink_to(PROJECT)
    check = f"from tests.needs import *; assert (can_chown(), is_privileged()) == (1, {expected})"
    assert run_as(ENVIRONMENTS[name], tmp_path, sys.executable, (sys.executable, "-c", check))


def test_the_summary_groups_reasons_and_gives_advice():
    reasons = ["needs nft on PATH", "needs IPv6", *[needs.PRIVILEGES] * 3, "needs jq on PATH"]
    privileges, tools, other = needs.summarize_skips(reasons)
    assert privileges.startswith(f"    3  {needs.PRIVILEGES}: run `sudo make test`")
    assert tools.startswith("    2  needs jq, nft on PATH: ")
    assert other == "    1  needs IPv6"
