"""What the releases offered can still be imported, unless it is listed as gone.

`python -m tests.test_released` prints what is missing. If it has moved or has a new name, add it to
k8slite/moved.py or raftkv/moved.py. Only what no document or example mentions may be added to GONE.
"""

import sys
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import pytest

RELEASED = Path(__file__).with_name("released.txt").read_text()

GONE = """
# Rewrites for the CEL library, which our own evaluator does not need.
k8slite.api.cel.guards
k8slite.api.cel.rewrites
k8slite.api.cel.unordered
# The demo is a scenario, and has no loads and checks of its own.
k8slite.demo.load
k8slite.demo.requests
k8slite.demo.show
k8slite.demo.tools
k8slite.demo.victims
# Each checker is a class.
k8slite.chaos.expectations EXPECTATIONS
k8slite.chaos.judging.cluster check_cluster
k8slite.chaos.judging.expected check_expectations
k8slite.chaos.judging.limits LIMITS check_failover excused
k8slite.chaos.judging.trust check_baseline check_faults check_load check_run
# Each workload is a class, and all share one sender.
k8slite.experiments.load.api open_api_registers
k8slite.experiments.load.registers RegisterWorkload
k8slite.experiments.load.requests RequestWorkload command_workload http_workload
k8slite.experiments.load.schedule send_on_schedule take_turn
k8slite.experiments.load.store open_store_registers
# Each fault describes itself, and all clusters share one injector.
k8slite.chaos.effects combine
k8slite.chaos.vocabulary POSITIONAL flag_of
k8slite.cluster.chaos.delegates Delegate Delegated
k8slite.cluster.chaos.links carries
k8slite.cluster.chaos.targets OnPods
k8slite.experiments.dashboard.injector
k8slite.testing.light.kills Kills
k8slite.testing.simulated.effects EFFECTS Effect TOO_FEW_MEMBERS shape
k8slite.testing.simulated.injector why_not
k8slite.testing.simulated.links ShapedLinks pods_of
k8slite.testing.simulated.mesh choose lacking
# The supervisor's requests are typed values.
k8slite.cluster.changes.requests OPERATIONS
k8slite.cluster.chaos.remote request_for
k8slite.cluster.processes.components make_context
k8slite.cluster.supervision.operations Operations
# The explorer and the matrix generate scenarios, and have no runners of their own.
k8slite.experiments.explorer.controls Controls
k8slite.experiments.explorer.differences differences extra_effects
k8slite.experiments.explorer.frameworks excuse_lost_status wake_if_stalled
k8slite.experiments.explorer.judged JudgedRun Slot
k8slite.experiments.explorer.perturbations NoEffect NotTriggered carry_out
k8slite.experiments.explorer.trial Cancelled Refused Setting
k8slite.testing.matrix.checks Checks open_checks
"""
"""A module alone on its line is gone as a whole. Otherwise the names after it are."""


def entries(listing):
    """`module` for each line with only a module, and `module:name` for the names of the others."""
    lines = [words for line in listing.splitlines() if (words := line.partition("#")[0].split())]
    return {
        entry for module, *names in lines for entry in [f"{module}:{n}" for n in names] or [module]
    }


def lack_of(entry):
    """The module if it cannot be imported, the entry if its name is missing, or else None."""
    module, _, name = entry.partition(":")
    try:
        # Importing a `__main__` may run its program.
        is_program = module.endswith(".__main__") and not name
        found = find_spec(module) if is_program else import_module(module)
        return None if found and (not name or hasattr(found, name)) else entry
    except ImportError:
        return module


def differences(released, gone):
    missing = {lack for entry in entries(released) if (lack := lack_of(entry))}
    return [
        *(f"missing: {entry}" for entry in sorted(missing - entries(gone))),
        *(f"listed as gone, but not missing: {entry}" for entry in sorted(entries(gone) - missing)),
    ]


@pytest.mark.slow
def test_what_was_released_is_there_or_listed_as_gone():
    found = differences(RELEASED, GONE)
    assert not found, "\n".join(found)


def test_a_removal_and_an_outdated_list_are_found():
    released = "raftkv.errors KvError Lost Dropped\nraftkv.lost Name\nraftkv.dropped\nraftkv.tls"
    assert differences(released, "raftkv.errors Dropped KvError\nraftkv.dropped  # why") == [
        "missing: raftkv.errors:Lost",
        "missing: raftkv.lost",
        "listed as gone, but not missing: raftkv.errors:KvError",
    ]


if __name__ == "__main__":
    sys.exit("\n".join(differences(RELEASED, GONE)) or 0)
