"""The shipped recovery drills reach their situation on real processes, and notice planted bugs."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

import k8slite
from k8slite.lab.journal import FaultEvidence, read_journal
from raftkv.base.python import module_command

pytestmark = pytest.mark.machine


def run(tmp_path, name, *bugs):
    """Run a drill. Each bug is a file, a text in it, and what a copy of k8slite has instead."""
    environment = {**os.environ, "K8SLITE_HOME": str(tmp_path / "home")}
    if bugs:
        source = Path(k8slite.__file__).parent
        for package in ("k8slite", "raftkv", "netsim"):
            shutil.copytree(source.parent / package, tmp_path / "code" / package)
        environment["PYTHONPATH"] = str(tmp_path / "code")
    for file, right, wrong in bugs:
        path = tmp_path / "code" / "k8slite" / file
        assert path.read_text().count(right) == 1
        path.write_text(path.read_text().replace(right, wrong))
    flags = ["--fast"] if bugs or name == "recover-quorum" else []
    words = ("chaos", "run", name, *flags, "--report", str(tmp_path / "report"), "-o", "json")
    done = subprocess.run(
        module_command("k8slite.cli.main", *words), env=environment, capture_output=True, text=True
    )
    assert done.stdout, done.stderr
    return done.returncode, json.loads(done.stdout)


def evidence(tmp_path):
    journal = read_journal(tmp_path / "report" / "journal.jsonl")
    return "\n".join(each.text for each in journal.of(FaultEvidence))


def check(verdict, name):
    return next(each for each in verdict["checks"] if each["name"] == name)


@pytest.mark.campaign
def test_a_dead_control_plane_is_replaced(tmp_path):
    code, verdict = run(tmp_path, "replace-control-plane")
    assert code == 0, verdict["reason"]
    number = re.search(r"replaced control-plane-(.), whose member was killed", evidence(tmp_path))[
        1
    ]
    assert f"raftkv-{number} (id 1{number})" in evidence(tmp_path)


@pytest.mark.long
def test_a_lost_quorum_is_recovered_at_a_counted_cost(tmp_path):
    code, verdict = run(tmp_path, "recover-quorum")
    assert code == 0, verdict["reason"]
    survivor = re.search(r"from raftkv-(.)", check(verdict, "lostWrites")["text"])[1]
    voters = (f"raftkv-{n} (id {'' if n == survivor else 2}{n})" for n in "123")
    assert ", ".join(voters) in evidence(tmp_path)


@pytest.mark.campaign
def test_a_replacement_that_only_restarts_the_dead_machine_fails(tmp_path):
    keeps_id = (
        "cluster/supervision/changes.py",
        "            if store:\n",
        "            if False:\n",
    )
    keeps_vote = ("cluster/changes/membership.py", "if member else None", "if False else None")
    code, verdict = run(tmp_path, "replace-control-plane", keeps_id, keeps_vote)
    assert (code, "but the voters are raftkv-1 (id 1)" in verdict["reason"]) == (1, True), verdict


@pytest.mark.campaign
def test_a_forced_quorum_that_reports_more_than_it_has_fails(tmp_path):
    bug = ("cluster/store/recovery.py", "revisions.last", "revisions.last + 10")
    code, verdict = run(tmp_path, "recover-quorum", bug)
    assert (code, check(verdict, "linearizable")["result"]) == (1, "fail"), verdict["reason"]


@pytest.mark.campaign
def test_a_forced_quorum_that_reads_dead_disks_fails(tmp_path):
    reads = (
        "cluster/supervision/changes.py",
        "ForceQuorumWithout(unread)",
        "ForceQuorumWithout(())",
    )
    starts = (
        "cluster/supervision/changes.py",
        "        renewed = [",
        "        await self._supervisor.faults.heal([m.name for m in view.members])\n"
        "        renewed = [",
    )
    code, verdict = run(tmp_path, "recover-quorum", reads, starts)
    assert (code, check(verdict, "object")["result"]) == (1, "fail"), verdict["reason"]
