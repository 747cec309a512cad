"""Measures how often the verdicts of `k8slite chaos database` are right. It needs root.

    make accuracy-databases
    make accuracy-databases ARGS="--only redis-crash"

Each test is saved as a scenario that keeps its data. Afterwards, separate code reads every member,
and the verdict must count as lost exactly the writes that were acknowledged or read, and that no
member has.

The cases in `repairs.py` check the fixes instead: the command that a failed suite prints must pass
three times, with the patches that it has written. Those in `cures.py` apply the servers' settings.
The brokers' known answers check the count and the fix. They are skipped if the broker is not on
the PATH. NATS must be version 2.10 or later.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import yaml

from k8slite.lab.checkers import judge
from k8slite.lab.journal import Call, measures, read_journal
from k8slite.lab.journal.secrets.passwords import HIDDEN
from k8slite.lab.kits.database.suite.scenarios import LOAD
from k8slite.lab.scenario.values import WantedCluster
from k8slite.lab.worlds.processes import clusters
from raftkv.base.python import module_command
from tests.accuracy.databases import brokers, jetstream, kafka_and_rabbitmq, truth
from tests.accuracy.databases.cases import CASES, image_command, manifests_of
from tests.accuracy.databases.cures import CURES, Cure, is_cured
from tests.accuracy.databases.repairs import REPAIRS, Repair, is_repaired
from tests.accuracy.services.cases import mistakes_of

KNOWN_ANSWERS = [jetstream.DEFERRED_SYNC, *kafka_and_rabbitmq.KNOWN_ANSWERS]


def output_of(*words, check=True, **options):
    ran = subprocess.run(list(map(str, words)), capture_output=True, text=True, **options)
    assert ran.returncode == 0 or not check, ran.stderr + ran.stdout
    return ran.stdout


def data_of(pod, engine, kubectl):
    """Return the numbers that a member stores, or None if it cannot be read."""
    with truth.forwarded(kubectl, pod, engine) as port:
        reader = [sys.executable, truth.__file__, engine, port]
        return port and json.loads(output_of(*reader, check=False, timeout=120) or "null")


def run_case(case, directory):
    """Run a test on a fresh cluster. Returns its journal, and each member's data or None."""
    k8slite = module_command("k8slite.cli.main")
    spec = clusters.plan_cluster(WantedCluster(control_planes=1, nodes=3, realistic=True))
    with clusters.open_new_cluster(spec, False, lambda _: None) as layout:
        kubectl = ["kubectl", "--kubeconfig", layout.kubeconfig]
        env = {**os.environ, "K8SLITE_CLUSTER": spec.name}
        output_of("sh", "-c", image_command(case.engine), env=env)
        manifests = manifests_of(case, directory)
        output_of(*kubectl, "apply", "-k" if manifests.is_dir() else "-f", manifests)
        flags = ["--only", case.test, *case.flags, "--save", directory, "--setup-timeout", "5m"]
        output_of(*k8slite, "chaos", "database", "--name", spec.name, *flags)
        path = directory / f"{case.test}.yaml"
        # A saved scenario has no password, and only MongoDB's cases need one.
        document = yaml.safe_load(path.read_text().replace(HIDDEN, truth.MONGODB_LOGIN["password"]))
        document["spec"]["load"][0]["database"]["cleanUp"] = False
        path.write_text(yaml.safe_dump(document))
        flags = ["--name", spec.name, "--report", directory / "report"]
        (directory / "log").write_text(
            output_of(*k8slite, "chaos", "run", path, *flags, check=False)
        )
        pods = output_of(*kubectl, "get", "pods", "-o", "name").split()
        members = [data_of(pod, case.engine, kubectl) for pod in pods]
    with (directory / "report" / "journal.jsonl").open("rb") as file:
        return read_journal(file), members


def mistakes_in(case, journal, members):
    verdict = judge(journal)
    violations = [check.violation for check in verdict.checks if check.violation]
    causes = [diagnosis.cause for violation in violations for diagnosis in violation.diagnoses]
    named = [case.cause] if case.cause in causes else causes
    mistakes = mistakes_of(case.cause, verdict.result, named)
    calls = [call for call in journal.of(Call) if call.outcome == "ok"]
    written = {call.value for call in calls if call.f == "add"}
    written.update(*(call.result for call in calls if call.f == "read"))
    lost = len(written.difference(*filter(None, members)))
    names = (measures.LOST, measures.LOST_UNROUTED)
    measured = (m for check in verdict.checks if check.name == LOAD for m in check.measurements)
    counted = sum(m.value for m in measured if m.name in names)
    if counted != lost:
        mistakes.append(f"wrong count: {counted} instead of {lost}")
    is_whole = all(data is not None and set(data) == set(members[0]) for data in members)
    if verdict.result == "pass" and not is_whole:
        mistakes.append("wrong PASS: the members differ")
    print(f"{case.name}: {verdict.result}, {lost} lost {' '.join(named)}", flush=True)
    for mistake in mistakes:
        print(f"    {mistake}: {verdict.reason}", flush=True)
    return mistakes


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--only", nargs="+", metavar="PREFIX", default=[""])
    prefixes = tuple(parser.parse_args().only)
    known = (*CASES, *REPAIRS, *CURES, *KNOWN_ANSWERS)
    cases = [case for case in known if case.name.startswith(prefixes)]
    if not cases:
        parser.error(f"the cases are {', '.join(case.name for case in known)}")
    for answer in KNOWN_ANSWERS:
        if answer in cases and answer.missing:
            print(f"{answer.name}: skipped, as it needs {' and '.join(answer.missing)} on the PATH")
            cases.remove(answer)
    wrong = 0
    for case in cases:
        directory = Path("build/accuracy/databases", case.name).absolute()
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        if isinstance(case, Repair):
            wrong += not is_repaired(case, directory)
        elif isinstance(case, Cure):
            wrong += not is_cured(case, directory)
        elif isinstance(case, brokers.KnownAnswer):
            wrong += not brokers.is_right(case, directory)
        else:
            wrong += bool(mistakes_in(case, *run_case(case, directory)))
    print(f"\n{len(cases) - wrong} of {len(cases)} verdicts were right")
    sys.exit(bool(wrong) or not cases)


if __name__ == "__main__":
    main()
