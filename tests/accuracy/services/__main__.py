"""Measures how often the verdicts of `k8slite chaos service` are right.

    make accuracy-services                               # 120 runs with a new seed
    make accuracy-services ARGS="--seed 7 --only 12"     # repeat one case

Each case tests a service with one bug. With the patches of that report, the service must then pass
three times.
"""

import argparse
import json
import secrets
import shutil
import subprocess
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

import yaml

from k8slite.lab.scenario.values import WantedCluster
from k8slite.lab.worlds.processes import clusters
from raftkv.base.cli.table import format_table
from raftkv.base.python import module_command
from tests.accuracy.cases import CLUSTERS
from tests.accuracy.patching import PASSES, patched
from tests.accuracy.services.cases import BUGS, NODES, draw, fixed_by_hand, mistakes_of
from tests.accuracy.services.manifests import objects_of

MISTAKES = ("wrong PASS", "wrong FAIL", "inconclusive", "wrong cause", "no cause", "no patch")
PROGRAMS = ("gunicorn", "node", "nginx", "redis-server", "traefik")
FLAGS = {
    "rollout-db": ["--only", "rollout", "--depends-on", "db"],
    "dependency": ["--only", "dependency", "--depends-on", "db"],
    "optional": ["--only", "dependency", "--optional", "db"],
}


def call(*words):
    ran = subprocess.run(words, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stderr


def build_images(cluster, programs):
    for program in programs:
        words = ["build-rootfs", f"{program}:1", "--program", program]
        if program in ("python", "gunicorn", "grpcio"):
            script = "grpc_server.py" if program == "grpcio" else "server.py"
            words = ["build-python", f"{program}:1", str(Path(__file__).with_name(script))]
            words += ["--program", "sh", "--program", "sleep"]
        if program == "grpcio":
            words += ["--python", sys.executable]
        if program == "gunicorn":
            python = Path(shutil.which(program)).with_name("python3")
            words += ["--python", str(python), "--package", program]
        call(*module_command("k8slite.cli.main", "image", *words, "--name", cluster))


def run_test(service, test, layout, directory, component=None):
    """Deploy and test a service, and return its row. Its files stay in the directory."""
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    namespace = directory.name
    objects = list(objects_of(service))
    if component:
        objects = patched(objects, component, namespace)
    (directory / "app.yaml").write_text(yaml.safe_dump_all(objects))
    kubectl = partial(call, "kubectl", "--kubeconfig", layout.kubeconfig, "-n", namespace)
    kubectl("create", "namespace", namespace)
    kubectl("apply", "--validate=false", "-f", directory / "app.yaml")
    kubectl("wait", "deployments", "--all", "--for=condition=Available", "--timeout=3m")
    flags = [*FLAGS.get(test, ["--only", test]), "--name", layout.read()[0].name, "-o", "json"]
    flags += ["-n", namespace, "--report", str(directory / "report")]
    flags += ["--timeout", "20s", "--rate", "5"] if service.latency > 1 else []
    flags += ["--via", "proxy"] if service.via else []
    command = module_command("k8slite.cli.main", "chaos", "service", f"{namespace}/web", *flags)
    with (directory / "log").open("w") as log:
        ran = subprocess.run(command, stdout=subprocess.PIPE, stderr=log)
    kubectl("delete", "deployments,services", "--all")
    kubectl("delete", "pods", "--all", "--now")
    failure = {"result": "error", "reason": "see its log", "diagnoses": []}
    return json.loads(ran.stdout or "{}").get("tests", [failure])[-1]


def run_case(case, layout, directory, passes):
    """Yield the mistakes in the verdicts on a broken service, and on its fixed version."""

    def run(name, service, cause, component=None):
        row = run_test(service, case.test, layout, directory / name, component)
        causes = [diagnosis["cause"] for diagnosis in row["diagnoses"]]
        mistakes = mistakes_of(cause, row["result"], causes)
        line = f"{name} {' '.join(case[1:4])} {service.server}: {row['result']} {' '.join(causes)}"
        print(f"{line}\n    {mistakes[0]}: {row['reason']}" if mistakes else line, flush=True)
        return causes, mistakes

    causes, mistakes = run(case.name, case.service, BUGS[case.bug].cause)
    yield mistakes
    service = fixed_by_hand(case.service, causes)
    component = directory / case.name / "report/fixes"
    if service == case.service and not component.exists():
        print(f"{case.name}: the report has no patch", flush=True)
        yield from [] if mistakes else [["no patch"]]
        return
    for number in range(1, passes + 1):
        _, mistakes = run(f"{case.name}-fixed-{number}", service, "", component)
        yield mistakes
        if mistakes:
            return


def run_on_cluster(directory, programs, passes, cases):
    options = {cases[0].cluster: True}
    spec = clusters.plan_cluster(WantedCluster(control_planes=1, nodes=NODES, **options))
    with clusters.open_new_cluster(spec, False, print) as layout:
        used = {"python", "redis-server"}.union(*((c.service.server, c.service.via) for c in cases))
        build_images(spec.name, [program for program in programs if program in used])
        runs = (run_case(case, layout, directory, passes) for case in cases)
        return [mistakes for run in runs for mistakes in run]


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--seed", type=int, default=secrets.randbelow(1_000_000))
    parser.add_argument("--runs", type=int, default=120)
    parser.add_argument("--passes", type=int, default=PASSES, help="runs of each fixed service")
    parser.add_argument("--only", type=int, nargs="+", metavar="NUMBER")
    parser.add_argument("--clusters", choices=CLUSTERS, nargs="+", default=CLUSTERS)
    parser.add_argument("--bugs", choices=BUGS, nargs="+", default=BUGS)
    parser.add_argument("--jobs", type=int, help="how many clusters run at once (default: all)")
    options = parser.parse_args()
    directory = Path(f"build/accuracy/services-{options.seed}").absolute()
    programs = ["python", "grpcio", *filter(shutil.which, PROGRAMS)]
    numbers = options.only or range(max(1, options.runs // (1 + options.passes)))
    cases = [draw(options.seed, number, programs, options.bugs) for number in numbers]
    groups = {kind: [case for case in cases if case.cluster == kind] for kind in options.clusters}
    if not (groups := {kind: group for kind, group in groups.items() if group}):
        parser.error("these options select no run")
    print(f"Seed {options.seed}, with {', '.join(programs)}. Reports: {directory}", flush=True)
    with ProcessPoolExecutor(options.jobs or len(groups)) as pool:
        run = partial(run_on_cluster, directory, programs, options.passes)
        done = pool.map(run, groups.values())
        results = dict(zip(groups, done, strict=True))
    results["all"] = [mistakes for runs in results.values() for mistakes in runs]
    rows = [
        [kind, str(len(runs)), *(str(runs.count([mistake])) for mistake in MISTAKES)]
        for kind, runs in results.items()
    ]
    print(f"\n{format_table(('CLUSTER', 'RUNS', *map(str.upper, MISTAKES)), rows)}", end="")
    sys.exit(any(results["all"]))


if __name__ == "__main__":
    main()
