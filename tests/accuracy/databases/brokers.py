"""Runs a broker's known answer: its failure, the count of its own data, and its printed fix."""

import json
import os
import shlex
import shutil
import subprocess
import tempfile
from functools import partial
from pathlib import Path
from typing import NamedTuple

import yaml

from k8slite.lab.checkers import judge
from k8slite.lab.journal import Call, measures, read_journal
from k8slite.lab.journal.secrets.passwords import HIDDEN
from k8slite.lab.kits.database.suite.scenarios import LOAD
from tests.accuracy.databases.repairs import run
from tests.accuracy.patching import PASSES

IMAGE = "broker:local"


class KnownAnswer(NamedTuple):
    name: str
    test: str
    cause: str
    manifests: object
    """Returns the flawed objects, whose pods run `IMAGE`."""
    image: object
    """Returns the flags of `k8slite image build-rootfs`."""
    needs: tuple[str, ...]
    """The programs that must be on the PATH."""
    flags: tuple[str, ...] = ()
    stored: object = None
    """Returns one member's numbers. It gets a function that returns a script's output there."""
    password: str = ""
    """The login's password, which a saved scenario lacks."""
    cure: object = None
    """If the fix has no patch: gets the objects and the fix's changes, and applies them."""

    @property
    def missing(self):
        return [program for program in self.needs if not shutil.which(program)]


def is_right(answer, directory):
    objects = answer.manifests()
    (directory / "broker.yaml").write_text(yaml.safe_dump_all(objects))
    build = ["k8slite", "image", "build-rootfs", IMAGE, *map(str, answer.image())]
    run(shlex.join([*build, "--archive", "broker.tar"]), directory, "image.log").check_returncode()
    words = ["k8slite", "chaos", "database", "-f", "broker.yaml", "--load-image", "broker.tar"]
    suite = shlex.join([*words, "--only", answer.test, *answer.flags])
    is_counted = not answer.stored or counts_agree(answer, suite, directory)
    return is_cured(answer, objects, suite, directory) and is_counted


def is_cured(answer, objects, suite, directory):
    """Whether the suite names the cause, and passes each time with the fix that it has printed."""
    results = json.loads(run(f"{suite} --report out -o json", directory, "first.log").stdout)
    diagnoses = [diagnosis for test in results["tests"] for diagnosis in test["diagnoses"]]
    causes = [diagnosis["cause"] for diagnosis in diagnoses]
    command = (results["fixes"] or {}).get("command")
    if answer.cure:
        answer.cure(objects, [change for d in diagnoses for change in d["changes"]])
        (directory / "broker.yaml").write_text(yaml.safe_dump_all(objects))
        command = command or suite
    passes = 0
    while answer.cause in causes and command and passes < PASSES:
        if run(command, directory, f"fixed-{passes}.log").returncode:
            break
        passes += 1
    print(f"{answer.name}: {' '.join(causes)}; passed {passes} of {PASSES} times", flush=True)
    return passes == PASSES


def counts_agree(answer, suite, directory):
    """Whether the verdict counts as lost exactly the acknowledged numbers that no member stores."""
    run(f"{suite} --save saved", directory, "save.log").check_returncode()
    path = directory / "saved" / f"{answer.test}.yaml"
    document = yaml.safe_load(path.read_text().replace(HIDDEN, answer.password))
    document["spec"]["load"][0]["database"]["cleanUp"] = False
    path.write_text(yaml.safe_dump(document))
    stored = run_and_read(answer, path, directory)
    with (directory / "counted" / "journal.jsonl").open("rb") as file:
        journal = read_journal(file)
    written = {c.value for c in journal.of(Call) if c.f == "add" and c.outcome == "ok"}
    counted = judge(journal).check(LOAD).marks
    ours = {c.value for c in journal.of(Call) if any(is_lost(mark, c) for mark in counted)}
    absent = written - stored
    print(
        f"{answer.name}: of {len(written)} acknowledged messages, the verdict counts "
        f"{len(ours & written)} as {measures.LOST}, and {len(absent)} are on no volume",
        flush=True,
    )
    return bool(written) and ours & written == absent


def is_lost(mark, call):
    return mark.label == "lost" and mark.invoked == call.invoked


def run_and_read(answer, path, directory):
    """Run a scenario on a cluster that outlives it, and return the numbers of all members."""
    with tempfile.TemporaryDirectory() as home:
        os.chmod(home, 0o755)
        env = {**os.environ, "K8SLITE_HOME": home}

        def output(*words):
            return subprocess.run(words, env=env, capture_output=True, check=True).stdout

        try:
            command = f"K8SLITE_HOME={home} k8slite chaos run {path} --keep --report counted"
            run(command, directory, "counted.log")
            (kubeconfig,) = Path(home).glob("*/kubeconfig")
            kubectl = ("kubectl", f"--kubeconfig={kubeconfig}")
            stored = set()
            for pod in output(*kubectl, "get", "pods", "-o", "name").decode().split():
                stored |= answer.stored(partial(output, *kubectl, "exec", pod, "--", "sh", "-c"))
            return stored
        finally:
            for kubeconfig in Path(home).glob("*/kubeconfig"):
                output("k8slite", "down", "--name", kubeconfig.parent.name)
