"""Files that earlier releases wrote open, and mean what they did.

| In the archive of 464416b3 | From |
|---|---|
| `old/`, `description.yaml`, `backup-2.tar` | a cluster with a token file and a node `big` |
| `report/` | a run with six loads, of which `lossy` and `stale` had a broken client |
| `joined` | a member that joined a store |

The archive of a6465597 (1.4.0) has the journals and verdicts of `app-leader`, and of a rollout of
both versions of examples/service. That of db6b8a38 (1.5.0) has one test of each suite, and the
scenarios from `chaos leader --save`. That of 08f82261 has the same in `1.6/`, with failed tests,
and also the scenarios from `chaos service --save`.

That of a9d31bca (1.7.0) has `backup-4.tar`, of a cluster whose only control plane is number 2.

That of 50b9f967 (1.8.0) has `trash-1/`: the trash of a run that erased the volume of a StatefulSet.

`clusters-of-07c1837e` (1.9.0) has `1.9/`: a default cluster with a volume, its description and its
backup, and three interrupted searches, each beside its scenario.

The keys in the backups protect nothing. Their certificate authorities expire in 2036 or later.
"""

import base64
import json
import shutil
import tarfile
from pathlib import Path

import pytest
import yaml

from k8slite.cli.main import main
from k8slite.cluster.options.description import document_of
from k8slite.cluster.state import config_files
from k8slite.cluster.state.layout import Layout
from k8slite.grammar.documents import BadFile
from k8slite.lab.checkers import judge
from k8slite.lab.journal import read_journal
from k8slite.lab.report.updates import whole_run
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.scenario.format import yaml_of
from k8slite.lab.tools.search.run import plan_search
from raftkv.cli.joining import read_joined
from tests.k8slite.cluster.real import cluster
from tests.ports import free_port

ARCHIVES = (
    "data-of-464416b3", "journals-of-a6465597", "suites-of-db6b8a38", "suites-of-08f82261",
    "backup-of-a9d31bca", "clusters-of-07c1837e", "trash-of-50b9f967",
)  # fmt: skip


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    directory = tmp_path_factory.mktemp("released")
    for name in ARCHIVES:
        with tarfile.open(Path(__file__).parent / f"release/{name}.tar.xz") as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(directory)
    return directory


def results_then(old, run="report"):
    checks = json.loads((old / run / "verdict.json").read_text())["checks"]
    return {check["name"]: check["result"] for check in checks}


@pytest.mark.parametrize(
    ("load", "workload"),
    [
        ("stale", "register"),
        ("lossy", "set"),
        *((k, k) for k in ("register", "set", "queue", "lock")),
    ],
)
def test_an_exported_history_has_the_result_of_its_run(old, capsys, load, workload):
    file = str(old / f"report/history-{load}.jsonl")
    main(["chaos", "check", "--workload", workload, file, "-o", "json"])
    assert json.loads(capsys.readouterr().out)["result"] == results_then(old)[load]


def test_a_journal_keeps_its_results_and_is_drawn_as_a_new_one(old):
    journal = read_journal(old / "report/journal.jsonl")
    verdict = judge(journal)
    assert not journal.holes
    assert {check.name: check.result for check in verdict.checks} == results_then(old)
    drawn = {each.get("text"): each.get("kind") for each in whole_run(journal, verdict)["records"]}
    assert drawn["wait 3s"] == "sleep"
    assert drawn["wait until pod/db Ready"] == "wait"
    assert drawn["pause scheduler-1"] == "pause"


@pytest.mark.parametrize(
    ("run", "causes"), [("naive", ["terminatingPod"]), ("fixed", []), ("app-leader", [])]
)
def test_a_journal_without_observed_pods_keeps_its_results(old, capsys, run, causes):
    assert main(["chaos", "report", str(old / run), "-o", "json"]) == (1 if causes else 0)
    checks = json.loads(capsys.readouterr().out)["checks"]
    assert {check["name"]: check["result"] for check in checks} == results_then(old, run)
    violations = [check["violation"] for check in checks if check["violation"]]
    assert [
        found["cause"] for violation in violations for found in violation["diagnoses"]
    ] == causes


@pytest.mark.parametrize(
    "run", ["leader-suite", "service-suite", "1.6/leader-suite", "1.6/service-suite"]
)
def test_a_suites_journal_keeps_its_results(old, run):
    journal = read_journal(old / run / "journal.jsonl")
    assert not journal.holes
    assert {check.name: check.result for check in judge(journal).checks} == results_then(old, run)


def test_a_saved_scenario_describes_the_same_run_and_keeps_its_api_load(old):
    scenarios = {path.stem: read_scenario(path) for path in (old / "saved").iterdir()}
    assert [scenario.spares_control_plane for scenario in scenarios.values()] == [False] * 6
    recorded = read_journal(old / "leader-suite/journal.jsonl").run.scenario
    recorded["spec"]["cluster"] = {"realistic": True}
    assert yaml.safe_load(yaml_of(scenarios["rollout"])) == recorded


@pytest.mark.parametrize(("suite", "test"), [("leader", "partition"), ("service", "drain")])
def test_a_saved_scenario_with_manifests_keeps_its_steps_and_limits(old, suite, test):
    scenarios = {path.stem: read_scenario(path) for path in (old / f"1.6/saved-{suite}").iterdir()}
    saved = yaml.safe_load(yaml_of(scenarios[test]))["spec"]
    recorded = read_journal(old / f"1.6/{suite}-suite/journal.jsonl").run.scenario["spec"]
    assert saved["steps"] == recorded["steps"]
    assert saved["expect"] == recorded["expect"]


def test_a_member_knows_what_it_has_joined(old):
    assert read_joined(str(old)) == ("raftkv", 2, "m2", "127.0.0.1:2381")


def test_a_directory_has_its_description_and_its_saved_configuration(old):
    layout = Layout(old / "old")
    spec, _ = layout.read()
    described = yaml.safe_load((old / "description.yaml").read_text())
    described["spec"]["realistic"] = True
    assert document_of(spec) == described
    saved = config_files.in_use(layout, spec)["token_auth_file"]["apiserver-1"]
    assert saved.data.startswith(b"not-a-secret,ada,")


def assert_whole(made):
    assert made.get("/api/v1/namespaces/default/configmaps/from-format-2")["kind"] == "ConfigMap"
    assert made.get("/api/v1/nodes/big")["status"]["capacity"]["cpu"] == "16"


@pytest.mark.long
@pytest.mark.machine
def test_a_directory_starts_and_takes_its_description(old, tmp_path):
    (tokens := tmp_path / "tokens.csv").write_text("not-a-secret,ada,1\n")
    with cluster(tmp_path, "old") as made:
        shutil.copytree(old / "old", made.layout.root, dirs_exist_ok=True)
        # The token file and the port were those of another machine.
        stored = json.loads((file := made.layout.root / "cluster.json").read_text())
        stored["spec"]["token_auth_file"], stored["place"]["port"] = str(tokens), free_port()
        file.write_text(json.dumps(stored))
        made.must("start")
        description = str(old / "description.yaml")
        made.must("up", "--detach", "--config", description, "--token-auth-file", str(tokens))
        assert_whole(made)


@pytest.mark.long
@pytest.mark.machine
def test_a_backup_is_restored(old, tmp_path):
    with cluster(tmp_path, "restored") as made:
        made.must("restore", str(old / "backup-2.tar"))
        assert_whole(made)
        assert Path(made.layout.read()[0].token_auth_file).read_text().startswith("not-a-secret")


@pytest.mark.long
@pytest.mark.machine
def test_a_backup_with_a_gap_among_its_control_planes_is_restored(old, tmp_path):
    with cluster(tmp_path, "restored") as made:
        made.must("restore", str(old / "backup-4.tar"))
        assert made.has("from-format-4")
        assert made.layout.read()[0].plane_numbers == [2]


@pytest.mark.long
@pytest.mark.machine
def test_the_entries_of_a_trash_are_restored(old, tmp_path):
    namespace = "/api/v1/namespaces/default"
    with cluster(tmp_path, "old") as made:
        made.must("up", "--detach", "--control-planes", "1", "--nodes", "1", "--runtime", "process")
        shutil.copytree(old / "trash-1", made.layout.root, dirs_exist_ok=True)

        def rows():
            claim = made.get(f"{namespace}/persistentvolumeclaims/data-db-0")
            return (made.layout.volumes / claim["spec"]["volumeName"] / "rows").read_text()

        made.must("trash", "restore", "17ecea")
        assert rows() == "at the end\n"
        secret = made.get(f"{namespace}/secrets/login")
        assert base64.b64decode(secret["data"]["password"]) == b"not-a-secret"
        assert made.get("/apis/apps/v1/namespaces/default/statefulsets/db")["spec"]["replicas"] == 1
        made.must("trash", "restore", "5e04b1", "--replace")
        assert rows() == "before the fault\n"


@pytest.mark.long
@pytest.mark.machine
@pytest.mark.parametrize("source", ["directory", "backup"])
def test_a_default_cluster_of_1_9_becomes_realistic_with_its_data(old, tmp_path, source):
    with cluster(tmp_path, "plain") as made:
        if source == "backup":
            made.must("restore", str(old / "1.9/plain-backup.tar"))
        else:
            shutil.copytree(old / "1.9/plain", made.layout.root)
            stored = json.loads(made.layout.config.read_text())
            stored["place"]["port"] = free_port()
            made.layout.config.write_text(json.dumps(stored))
        made.must("up", "--detach", "--config", str(old / "1.9/plain.yaml"))
        assert made.status()["spec"]["realistic"]
        assert made.has("from-1.9")
        claim = made.get("/api/v1/namespaces/default/persistentvolumeclaims/data")
        rows = made.layout.volumes / claim["spec"]["volumeName"] / "rows"
        assert rows.read_text() == "from 1.9\n"


@pytest.mark.parametrize(
    ("name", "kind", "other"),
    [
        ("unstated", "fast", "realistic"),
        ("slow", "realistic", "fast"),
        ("realistic", "realistic", "fast"),
    ],
)
def test_a_search_of_1_9_resumes_on_its_kind_of_cluster(old, name, kind, other):
    file, options = old / f"1.9/{name}.yaml", {"report": old / f"1.9/search-{name}"}
    search = plan_search(file, simulate=True, **options)
    assert (len(search.part.trials), search.part.cluster) == (1, kind)
    assert bool(search.experiment.scenario.cluster.fast) == (kind == "fast")
    with pytest.raises(BadFile, match="interrupted search"):
        plan_search(file, simulate=True, parameters={other: True}, **options)
