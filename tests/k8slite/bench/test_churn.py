"""`bench churn` refuses what would make its figures meaningless."""

import argparse
import os
import subprocess

import pytest

from k8slite.bench import churn
from raftkv.bench.processes import BenchFailed


def test_no_churn_is_refused_before_a_cluster_starts(capsys):
    parser = argparse.ArgumentParser()
    churn.add_arguments(parser)
    assert churn.run(parser.parse_args(["--revisions", "0"])) == 1
    assert "must be at least 1" in capsys.readouterr().err


def test_a_process_that_has_ended_fails_the_run():
    found = churn._memory({os.getpid(): "test"})
    assert found["all"] == found["test"] > 0
    with subprocess.Popen(["true"]) as ended:
        ended.wait()
    with pytest.raises(BenchFailed, match="apiserver has ended"):
        churn._memory({os.getpid(): "test", ended.pid: "apiserver"})
