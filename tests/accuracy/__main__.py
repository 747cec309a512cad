"""Measures how often verdicts about leaders are right, on programs whose behavior is known.

    make accuracy-leaders                                   # 60 runs with a new seed
    make accuracy-leaders ARGS="--seed 7 --only 12 31"      # repeat two of them

It needs containers. Each kind of cluster runs its cases one after another, beside the other kinds.
"""

import argparse
import json
import secrets
import shutil
import subprocess
import sys
from concurrent.futures import ProcessPoolExecutor
from datetime import datetime
from functools import partial
from pathlib import Path

from k8slite.experiments import run_scenario
from k8slite.lab.scenario.values import WantedCluster
from k8slite.lab.worlds.processes import clusters
from raftkv.base.cli.table import format_table
from raftkv.base.python import module_command
from tests.accuracy.cases import CLUSTERS, draw, scenario_of
from tests.accuracy.scoring import score
from tests.accuracy.truth import truth_of

MISTAKES = ("wrong PASS", "wrong FAIL", "inconclusive", "wrong cause", "wrong duration")
INCONCLUSIVE_SHARE_MAX = 0.05


def build_image(cluster):
    program = str(Path(__file__).with_name("elector.py"))
    words = ("image", "build-python", "elector:1", program, "--program", "sh", "--name", cluster)
    built = subprocess.run(
        module_command("k8slite.cli.main", *words), capture_output=True, text=True
    )
    assert built.returncode == 0, built.stderr


def run_case(case, cluster, directory):
    """Run a case, and return its truth and its verdict. Its files stay in the directory."""
    shutil.rmtree(directory, ignore_errors=True)
    (directory / "truth").mkdir(parents=True)
    outcome = run_scenario(scenario_of(case, directory / "truth"), name=cluster, report=directory)
    end = datetime.fromisoformat(outcome.journal.run.started).timestamp() + outcome.journal.duration
    truth = truth_of(case, directory / "truth", end)
    (directory / "truth.json").write_text(json.dumps({"case": case, "truth": truth}) + "\n")
    return truth, outcome.verdict


def run_on_cluster(directory, cases):
    options = {cases[0].cluster: True}
    directory.mkdir(parents=True, exist_ok=True)
    wanted = WantedCluster(control_planes=1, nodes=2, mount=str(directory), **options)
    spec = clusters.plan_cluster(wanted)
    results = []
    with clusters.open_new_cluster(spec, False, print):
        build_image(spec.name)
        for case in cases:
            truth, verdict = run_case(case, spec.name, directory / case.name)
            scored = score(case, truth, verdict)
            results.append((truth, scored))
            line = f"{' '.join(case[:5])}: {scored.result}, off by {scored.error:.2f}s"
            if scored.mistakes:
                line += f"\n    {', '.join(scored.mistakes)}: {truth}\n    {verdict.headline}"
            print(line, flush=True)
    return results


def row_of(name, results):
    broken = sum(truth.result == "fail" for truth, _ in results)
    counts = [sum(mistake in scored.mistakes for _, scored in results) for mistake in MISTAKES]
    error = max(scored.error for _, scored in results)
    return [name, *map(str, [len(results), broken, *counts]), f"{error:.2f}s"]


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--seed", type=int, default=secrets.randbelow(1_000_000))
    parser.add_argument("--runs", type=int, default=60)
    parser.add_argument("--only", type=int, nargs="+", metavar="NUMBER")
    parser.add_argument("--clusters", choices=CLUSTERS, nargs="+", default=CLUSTERS)
    options = parser.parse_args()
    directory = Path(f"build/accuracy/{options.seed}").absolute()
    cases = [draw(options.seed, number) for number in options.only or range(options.runs)]
    groups = {kind: [case for case in cases if case.cluster == kind] for kind in options.clusters}
    if not (groups := {kind: group for kind, group in groups.items() if group}):
        parser.error("these options select no run")
    print(f"Seed {options.seed}. The reports are in {directory}.", flush=True)
    with ProcessPoolExecutor(len(groups)) as pool:
        done = pool.map(partial(run_on_cluster, directory), groups.values())
        results = dict(zip(groups, done, strict=True))
    results["all"] = [result for group in results.values() for result in group]
    headings = ("CLUSTER", "RUNS", "BROKEN", *map(str.upper, MISTAKES), "LARGEST ERROR")
    print(f"\n{format_table(headings, [row_of(*item) for item in results.items()])}", end="")
    mistakes = [mistake for _, scored in results["all"] for mistake in scored.mistakes]
    allowed = min(mistakes.count("inconclusive"), INCONCLUSIVE_SHARE_MAX * len(results["all"]))
    sys.exit(len(mistakes) > allowed)


if __name__ == "__main__":
    main()
