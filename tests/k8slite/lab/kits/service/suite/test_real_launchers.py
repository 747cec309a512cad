"""`rollout` on real servers below launchers: which cause it names, and when it needs ptrace."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from k8slite.lab.checkers import judge
from k8slite.lab.journal import read_journal
from k8slite.lab.journal.service_records import ServerStopped
from raftkv.base.python import module_command
from tests.accuracy.services import manifests
from tests.k8slite.cluster.real import cluster
from tests.k8slite.kubelet.test_server_watch import KEEPS_EXIT_STATUS

pytestmark = [
    pytest.mark.campaign,
    pytest.mark.machine,
    pytest.mark.root,
    pytest.mark.slow,
    pytest.mark.tool("runc"),
    pytest.mark.tool("kubectl"),
]
SERVER = "python3 /app/server.py"
AWAITS = """import runpy, signal, threading, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
signal.signal = lambda *_: None
threading.Thread(target=runpy.run_path, args=("/app/server.py", None, "__main__")).start()
signal.sigwait([signal.SIGTERM])
time.sleep(600)"""
FORWARDS = "trap 'kill $!; wait $!; exit' TERM; {} & wait"
CASES = {
    "no-trap": (f"{SERVER}; true", {}, "missedSigterm", False),
    "swallows": (f"trap exit TERM; {SERVER} & wait", {}, "missedSigterm", True),
    "does-not-wait": (f"trap 'kill $!' TERM; {SERVER} & wait", {}, "launcherExitedFirst", True),
    "abrupt": (FORWARDS.format(SERVER), {"graceful": False}, "droppedRequests", False),
    "sigwait": (FORWARDS.format(f"python3 -c '{AWAITS}'"), {}, "ignoredSigterm", True),
    "correct": (FORWARDS.format(SERVER), {}, "", False),
}
"""The container's script, the server's settings, the cause, and whether that needs a repetition."""


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("home"), "launchers") as made:
        made.must("up", "--detach", "--control-planes", "1", "--nodes", "2")
        script = Path(manifests.__file__).with_name("server.py")
        made.must("image", "build-python", "python:1", str(script), "--program", "sh")
        yield made


def roll_out(running, name, command, service, report):
    """Deploy the service with this command, and return the row of its `rollout` test."""
    objects = list(manifests.objects_of(service._replace(latency=0.5, grace=10)))
    (deployment,) = (obj for obj in objects if obj["kind"] == "Deployment")
    deployment["spec"]["template"]["spec"]["containers"][0]["command"] = command

    def kubectl(*words, given=None):
        flags = ["--kubeconfig", running.layout.kubeconfig, "--namespace", name]
        subprocess.run(["kubectl", *flags, *words], input=given, text=True, check=True)

    kubectl("create", "namespace", name)
    try:
        kubectl("apply", "--validate=false", "-f", "-", given=yaml.safe_dump_all(objects))
        flags = ["--only", "rollout", "--name", running.name, "--report", str(report), "-o", "json"]
        words = module_command("k8slite.cli.main", "chaos", "service", f"{name}/web", *flags)
        ran = subprocess.run(words, stdout=subprocess.PIPE, env=running.environment)
    finally:
        kubectl("delete", "namespace", name, "--wait=false")
    (row,) = json.loads(ran.stdout)["tests"]
    print(name, row["result"], [diagnosis["text"] for diagnosis in row["diagnoses"]], row["notes"])
    return row


def check(row, report, cause, is_repeated):
    causes = [diagnosis["cause"] for diagnosis in row["diagnoses"]]
    assert (row["result"], causes[:1]) == (("fail", [cause]) if cause else ("pass", []))
    assert cause == "missedSigterm" or "never got SIGTERM" not in json.dumps(row)
    assert cause or "process 1" not in json.dumps(row)
    journal = read_journal(report / "rollout/journal.jsonl")
    assert {stopped.traced for stopped in journal.of(ServerStopped)} == {False}
    assert not cause or judge(journal).decisive.violation.diagnoses[0].cause == cause
    if KEEPS_EXIT_STATUS:
        assert (report / "rollout/traced/journal.jsonl").exists() == is_repeated


@pytest.mark.parametrize("name", CASES)
def test_the_cause_is_found_without_tracing_the_run_that_decides(name, running, tmp_path):
    script, settings, cause, is_repeated = CASES[name]
    row = roll_out(running, name, ["sh", "-c", script], manifests.Service(**settings), tmp_path)
    check(row, tmp_path, cause, is_repeated)


@pytest.mark.skipif(not shutil.which("npm"), reason="needs npm")
def test_npm_start_keeps_sigterm_from_its_server(running, tmp_path):
    app = tmp_path / "app"
    app.mkdir()
    (app / "package.json").write_text('{"scripts": {"start": "node server.js"}}')
    (app / "server.js").write_text(manifests.NODE)
    npm = Path(shutil.which("npm")).resolve()
    flags = ["--program", "node", "--program", "sh", "--workdir", str(app)]
    flags += ["--include", str(app), "--include", str(npm.parents[1])]
    running.must("image", "build-rootfs", "node:1", *flags)
    command = ["node", str(npm), "start", "--no-update-notifier"]
    row = roll_out(running, "npm", command, manifests.Service("node"), tmp_path / "out")
    check(row, tmp_path / "out", "missedSigterm", True)
