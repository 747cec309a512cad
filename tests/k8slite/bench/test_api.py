"""`bench api` runs, and compares like with like."""

from __future__ import annotations

import argparse
import json

import pytest

from k8slite.bench import api
from k8slite.bench.rounds import medians


def run(*words: str) -> int:
    parser = argparse.ArgumentParser()
    api.add_arguments(parser)
    return api.run(parser.parse_args(words))


@pytest.mark.long
def test_watchers_get_the_pods_of_writers(capsys: pytest.CaptureFixture[str]) -> None:
    few = ("--members", "1", "--watchers", "3", "--writers", "2", "--seconds", "0.1")
    assert run("--only", "watch", *few, "-o", "json") == 0
    [row] = json.loads(capsys.readouterr().out)["results"]
    assert row["load"] == "events to 3 watchers, 2 writers"
    assert row["requests"] >= 6


@pytest.mark.long
def test_at_a_fixed_rate_each_write_reaches_each_watcher(capsys):
    few = ("--members", "1", "--watchers", "3", "--write-rate", "50", "--seconds", "200ms")
    assert run("--only", "events", *few, "-o", "json") == 0
    [row] = json.loads(capsys.readouterr().out)["results"]
    assert (row["requests"], "apiserver_us" in row) == (3 * 10, True)


def test_a_missing_peer_is_named(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", "")
    assert run("--compare", "kubernetes") == 1
    assert "kube-apiserver is not in the PATH" in capsys.readouterr().err


def test_ratios_are_those_of_medians_of_the_same_load() -> None:
    rates = {("a", "k8slite"): (9, 1, 6), ("a", "kubernetes"): (3, 2, 8), ("b", "k8slite"): (5,)}
    rows = [
        {"load": load, "server": server, "per_second": rate}
        for (load, server), found in rates.items()
        for rate in found
    ]
    found = [(row["per_second"], row.get("ratio")) for row in medians(rows, "load")]
    assert found == [(6, 2), (3, None), (5, None)]
