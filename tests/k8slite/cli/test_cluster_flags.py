"""The suites and the search take the same cluster flags, and plan their clusters by them."""

import contextlib
from pathlib import Path

import pytest

from k8slite.cli import chaos_suites
from k8slite.cli.main import main
from k8slite.cluster.host import capabilities
from k8slite.cluster.upstream.programs import PROGRAMS
from k8slite.lab.suites.shared.clusters import SuiteClusters
from k8slite.lab.tools.search.loop import Search

SUITES = ["leader --setup true", "service web --setup true", "database --setup true"]
FLAGS = "--nodes 5 --zones 2 --realistic -j 3 --upstream-dir programs"


class Reached(BaseException):
    """Ends a command where it would start a cluster, with the object that would start it."""


def stop(subject, *_):
    raise Reached(subject)


@pytest.fixture(autouse=True)
def programs(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(Search, "run", stop)
    # --upstream needs containers, which this machine may lack.
    monkeypatch.setattr(capabilities, "choose", lambda *_: capabilities.Choice("oci", "iptables"))
    directory = tmp_path / "programs"
    directory.mkdir()
    for name in PROGRAMS.values():
        (directory / name).write_text("#!/bin/sh\necho etcd Version: 3.5.0 Kubernetes v1.34.0\n")
        (directory / name).chmod(0o755)
    return str(directory)


def planned(line):
    with pytest.raises(Reached) as reached:
        main(["chaos", *line.split()])
    return reached.value.args[0]


@pytest.mark.parametrize("command", SUITES)
def test_a_suite_plans_and_repeats_the_cluster_of_its_flags(command, programs, monkeypatch):
    monkeypatch.setattr(chaos_suites, "run_suite", stop)
    suite = planned(f"{command} {FLAGS}")
    spec = suite.clusters.first_spec
    assert (spec.nodes, spec.zones, spec.upstream, spec.upstream_dir) == (5, 2, True, programs)
    assert suite.jobs == 3
    assert f"--upstream-dir {programs}" in " ".join(suite.words)


def test_a_search_plans_and_repeats_the_cluster_of_its_flags(programs):
    search = planned(f"search leader-kill {FLAGS}")
    spec = search.experiment.spec
    assert (spec.nodes, spec.zones, spec.upstream, spec.upstream_dir) == (5, 2, True, programs)
    assert search.jobs == (3, 3)
    assert f"upstreamDir={programs}" in search.part.sequel


def test_an_upstream_search_does_not_resume_a_built_in_one(programs, monkeypatch):
    monkeypatch.setenv("PATH", programs, prepend=":")
    upstream = planned("search leader-kill --upstream")
    assert upstream.experiment.spec.upstream
    assert upstream.part.identity != planned("search leader-kill").part.identity


@pytest.mark.parametrize("command", ["leader", "service web", "database", "search leader-kill"])
def test_a_running_cluster_cannot_get_other_programs(command, capsys):
    assert main(["chaos", *command.split(), "--name", "a", "--upstream-dir", "programs"]) == 2
    assert "--upstream-dir is for a temporary cluster" in capsys.readouterr().err


def test_a_search_refuses_a_flag_that_a_parameter_would_swallow(capsys):
    head = "apiVersion: k8slite.io/v1\nkind: Scenario\nmetadata: {name: a}\n"
    Path("a.yaml").write_text(head + "spec: {parameters: {nodes: 3}, seed: $(params.nodes)}")
    assert main(["chaos", "search", "a.yaml", "--nodes", "5"]) == 2
    assert "--nodes would have no effect" in capsys.readouterr().err


def test_save_starts_a_cluster_as_its_help_says(monkeypatch, capsys):
    monkeypatch.setattr(SuiteClusters, "open_images", lambda _: contextlib.nullcontext())
    monkeypatch.setattr(SuiteClusters, "open", stop)
    planned("leader --setup true --save out")
    with pytest.raises(SystemExit):
        main(["chaos", "leader", "--help"])
    assert "still starts a cluster" in " ".join(capsys.readouterr().out.split())
