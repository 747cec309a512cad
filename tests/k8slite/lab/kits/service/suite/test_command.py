"""The flags, the skipped tests and the outputs of `k8slite chaos service`."""

import json
import signal
import subprocess
from pathlib import Path

import attrs
import pytest

from k8slite.cli.chaos_service import TESTS
from k8slite.cli.main import main
from k8slite.lab.journal.verdict import Result
from k8slite.lab.kits.service.suite.results import ServiceRow
from k8slite.lab.kits.service.suite.scenarios import QUESTIONS, Backends, plan_tests
from k8slite.lab.kits.service.suite.suite import Suite
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.output import save_tests
from k8slite.lab.suites.shared.results import Results
from tests.k8slite.lab.kits.service.suite.test_simulated import DEPLOYED, POD, apart, manifests
from tests.k8slite.lab.kits.service.test_unknown_pods import rollout, verdict_of
from tests.test_lessons import terminal  # noqa: F401

EXAMPLES = Path(__file__).parents[6] / "examples/service"
SHOP = str(EXAMPLES / "naive/shop.yaml")


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        (["shop"], "with -f"),
        (["shop", "-f", SHOP, "--name", "a"], "cannot be combined"),
        (["shop", "-f", "missing.yaml"], "there is no file"),
        (["shpo", "-f", SHOP], "did you mean 'default/shop'"),
        (["shop", "-f", SHOP, "--depends-on", "db"], "unknown Service 'default/db'"),
        (["shop", "-f", SHOP, "--path", "x"], "--path: must be"),
        (["shop", "-f", SHOP, "--optional", "db"], "unknown Service 'default/db'"),
        (["shop", "-f", SHOP, "--propagation-delay", "1h"], "between 0s and 300s"),
        (["a/b/c", "-f", SHOP], "the Service: must be"),
    ],
)
def test_a_mistake_is_refused_before_a_cluster_starts(flags, words, capsys):
    assert main(["chaos", "service", *flags]) == 2
    assert words in capsys.readouterr().err


def test_a_test_that_cannot_apply_says_why_and_is_no_pass():
    small = attrs.evolve(DEPLOYED, zones={"node-1": "a"}, why_no_rollout="it is paused")
    crash, *others = plan_tests(small, {}, TESTS)
    assert (tuple(QUESTIONS), crash.skipped) == (TESTS, "")
    hints = ["--nodes", "--zones", "--depends-on", "--nodes", "paused"]
    assert all(hint in test.skipped for hint, test in zip(hints, others, strict=True))
    assert (
        Results(
            "", "", [ServiceRow.not_run(e, Result.SKIPPED, e.skipped) for e in others]
        ).exit_code
        == 3
    )


@pytest.mark.parametrize(
    ("keeps_data", "path", "is_replaced"),
    [(True, "/data", False), (True, "/tmp", True), (False, "/data", True)],
)
def test_a_dependency_in_the_users_cluster_keeps_its_empty_dir(keeps_data, path, is_replaced):
    spec = {
        "containers": [{"volumeMounts": [{"name": "v", "mountPath": path}]}],
        "volumes": [{"name": "v", "emptyDir": {}}],
    }
    pod = attrs.evolve(POD, name="db", obj=POD.obj | {"spec": spec})
    database = Backends("default/db", "app=db", [pod])
    deployed = attrs.evolve(DEPLOYED, dependencies=[database], keeps_data=keeps_data)
    (test,) = plan_tests(deployed, {"service": "web"}, ["dependency"])
    assert ("delete-pods" in str(test.spec)) == is_replaced
    assert ("kept its address" in str(test.caveats)) != is_replaced


def test_every_output_has_the_cause_and_the_fix():
    row = ServiceRow(SuiteTest("rollout", "rollout"), verdict_of(rollout(5.5), 5, 6), Result.FAIL)
    results = Results("default/web", "", [row])
    for text in (results.as_text(200), results.as_page(), json.dumps(results.to_json())):
        assert ("while it was terminating" in text, "preStop sleep" in text) == (True, True)


def test_saved_tests_are_valid_scenarios_without_credentials(tmp_path, monkeypatch):
    monkeypatch.chdir(EXAMPLES)
    load = {"service": "shop", "headers": {"X-Key": "hunter22"}}
    database = Backends("default/db", "app=db", [attrs.evolve(POD, name="db")])
    tests = list(plan_tests(attrs.evolve(DEPLOYED, dependencies=[database]), load, TESTS))
    suite = Suite(service="default/shop", load=load, kinds=TESTS, files=["naive/shop.yaml"])
    save_tests(suite.clusters, tests, tmp_path)
    assert len(files := list(tmp_path.iterdir())) == len(TESTS)
    assert all(read_scenario(e).setup and "hunter22" not in e.read_text() for e in files)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("kubectl")
@pytest.mark.campaign
def test_ctrl_c_leaves_a_running_cluster_as_it_was(terminal):  # noqa: F811
    terminal.run("k8slite up --detach --control-planes 1 --nodes 3 --zones 3")
    terminal.run("export KUBECONFIG=~/.local/share/k8slite/local/kubeconfig")
    terminal.run(f"kubectl apply -k {EXAMPLES / 'fixed'} && kubectl rollout status deploy/shop")
    state = "kubectl get deploy,rs,nodes -o jsonpath={.items[*].spec}"
    state += "; kubectl get nodes -o jsonpath={.items[*].metadata.annotations}"
    before = terminal.run(state)
    assert "shop" in before
    for test, sign in (("drain", "unschedulable"), ("rollout", "restartedAt")):
        command = ["k8slite", "chaos", "service", "shop", "--name", "local", "--only", test]
        with subprocess.Popen(command, env=terminal.environment) as process:
            while sign not in terminal.run(f"sleep 1; {state}"):
                assert process.poll() is None
            process.send_signal(signal.SIGINT)
        assert (process.returncode, terminal.run(state)) == (130, before)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("kubectl")
@pytest.mark.parametrize(
    ("flag", "words"),
    [
        ("", ["FAIL default/web", "Multi-Attach error", "cause:"]),
        pytest.param("--fast", ["PASS default/web", "ReadWriteOnce"], marks=pytest.mark.campaign),
    ],
    ids=["realistic", "fast"],
)
def test_a_rollout_that_shares_a_volume_fails_or_says_so(terminal, tmp_path, flag, words):  # noqa: F811
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}}
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    service, web = manifests(replicas=1, volumes=volumes, **apart("kubernetes.io/hostname"))
    web["spec"]["template"]["spec"]["containers"][0] |= {
        "image": "busybox",
        "command": ["sh", "-c", "trap exit TERM; httpd -f -h /etc & wait"],
        "lifecycle": {"preStop": {"sleep": {"seconds": 8}}},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    (tmp_path / "web.json").write_text(
        "".join(map(json.dumps, [service, web, claim | {"spec": spec}]))
    )
    terminal.run(f"k8slite up --detach --control-planes 1 --nodes 2 --zones 1 {flag}")
    terminal.run("export KUBECONFIG=~/.local/share/k8slite/local/kubeconfig")
    terminal.run(f"kubectl apply -f {tmp_path / 'web.json'}")
    said = terminal.run("k8slite chaos service web --name local --path /hostname --only rollout")
    assert all(word in said for word in words), said


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("kubectl")
@pytest.mark.parametrize(
    "proxy", ["userspace", pytest.param("nftables", marks=pytest.mark.campaign)]
)
def test_no_proxy_mode_hides_a_missing_prestop_sleep(terminal, tmp_path, proxy):  # noqa: F811
    service, web = manifests(replicas=2)
    container = web["spec"]["template"]["spec"]["containers"][0]
    container |= {
        "image": "busybox",
        "command": ["sh", "-c", "trap 'kill $!' TERM; busybox httpd -f -p $IP:80 -h /etc & wait"],
        "env": [{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
        "readinessProbe": {"tcpSocket": {"port": 80}, "periodSeconds": 1},
    }

    def result_with(lifecycle):
        container["lifecycle"] = lifecycle
        (tmp_path / "web.json").write_text("".join(map(json.dumps, [service, web])))
        terminal.run(f"kubectl apply -f {tmp_path / 'web.json'}; kubectl rollout status deploy/web")
        flags = f"--name local --path /hosts --only rollout -o json >{tmp_path / 'result'}"
        print(terminal.run(f"k8slite chaos service web {flags}"))
        (row,) = json.loads((tmp_path / "result").read_text())["tests"]
        return row["result"], [diagnosis["cause"] for diagnosis in row["diagnoses"][:1]]

    flags = f"--proxy {proxy} --runtime {'process' if proxy == 'userspace' else 'oci'}"
    print(terminal.run(f"k8slite up --detach --control-planes 1 --nodes 1 {flags}"))
    terminal.run("export KUBECONFIG=~/.local/share/k8slite/local/kubeconfig")
    assert result_with({}) == ("fail", ["terminatingPod"])
    assert result_with({"preStop": {"sleep": {"seconds": 8}}}) == ("pass", [])
