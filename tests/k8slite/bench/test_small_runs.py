"""The benchmarks of a whole cluster run to their end at a small size."""

import json
import subprocess

import pytest

from raftkv.base.python import module_command

pytestmark = [pytest.mark.campaign, pytest.mark.machine, pytest.mark.slow]


def bench(words):
    command = module_command("k8slite.cli.main", "bench", *words.split(), "-o", "json")
    return json.loads(subprocess.check_output(command))


def test_pods_are_bound_whichever_control_planes_led_at_first():
    (row,) = bench("scheduler --members 3 --nodes 10 --pods 50 --rounds 2")["results"]
    assert row["per_second"] > 0


def test_a_deployment_scales_up_and_down_on_hollow_nodes():
    found = bench("controllers --nodes 20 --pods 400 --large 20,50")
    assert found["up_seconds"] > 0
    assert found["down_seconds"] > 0
    assert set(found["large"]) == {"controller-manager-1", "scheduler-1"}


def test_pods_run_on_a_fleet_of_nodes():
    found = bench("nodes --nodes 30 --pods 50")
    assert found["running_seconds"] > 0
