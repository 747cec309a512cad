"""Random scenarios on real processes, all of which must pass.

    python -m tests.campaign.scenarios 0:20

The faults are drawn as for the simulation: two that overlap, of which the second ends or stops
processes. All scenarios run on one cluster, so each also starts from what the others have left.
One that does not pass is written to a directory, with its report. The exit code is then 1.
"""

import os
import random
import shutil
import sys
import tempfile
import time
from pathlib import Path

import yaml

from k8slite.experiments import run_scenario
from k8slite.testing import open_processes
from tests.k8slite.lab.worlds.simulation.campaign import ending, hindering

MEMBERS = 3


def draw(seed):
    rng, steps = random.Random(f"processes {seed}"), []
    for kind, options in (hindering(rng, MEMBERS), ending(rng)):
        fault = {kind.replace("power-loss", "kill"): {**options, "for": f"{rng.choice((2, 3))}s"}}
        steps += [fault, {"wait": f"{rng.randint(1200, 2000)}ms"}]
    load = [{"api": {"rate": 20}}, {"store": {"rate": 20}}, {"http": {"service": "web", "rate": 5}}]
    cluster = {"controlPlanes": MEMBERS, "zones": 2, "fast": True}
    spec = {
        "seed": seed,
        "cluster": cluster,
        "setup": ["shipped:web"],
        "load": load,
        "steps": steps,
    }
    return {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec}


def main(first, end):
    os.environ.setdefault("K8SLITE_OFFLINE", "1")
    passed, began = 0, time.monotonic()
    with open_processes(control_planes=MEMBERS, nodes=2, zones=2, fast=True) as cluster:
        for seed in range(first, end):
            directory = Path(tempfile.mkdtemp(prefix=f"k8slite-campaign-{seed}-"))
            file = directory / f"random-{seed}.yaml"
            file.write_text(yaml.safe_dump(draw(seed)))
            outcome = run_scenario(file, name=cluster.name, report=directory, keep=True)
            faults = " + ".join(each.text for each in outcome.journal.faults)
            print(f"seed {seed}: {outcome.verdict.result}: {faults}", flush=True)
            if outcome:
                passed += 1
                shutil.rmtree(directory)
            else:
                print(f"  {outcome.verdict.reason}\n  see {directory}", flush=True)
    print(f"{passed} of {end - first} passed in {time.monotonic() - began:.0f} s")
    return int(passed < end - first)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1].split(":"))))
