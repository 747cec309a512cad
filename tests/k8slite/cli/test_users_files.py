"""No command replaces or deletes a file of the user's, and each can write twice to one place."""

import json
import tarfile
from pathlib import Path

import pytest

from k8slite.cli.main import main
from k8slite.cluster.backup.saving import CannotSave, save
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import find

MINE = "the user's\n"
SCENARIO = {
    "apiVersion": "k8slite.io/v1",
    "kind": "Scenario",
    "metadata": {"name": "short"},
    "spec": {"load": [], "steps": [{"wait": "1s"}]},
}
HISTORY = "".join(
    json.dumps({"process": 0, "type": kind, "f": "write", "value": 3}) + "\n"
    for kind in ("invoke", "ok")
)


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    """A stopped cluster, and `export` and `report` of the last release that kept no list."""
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)
    layout = find("local")
    layout.claim("local")
    layout.write(ClusterSpec(), Place(port=1, slot=0, first_port=2))
    layout.log("apiserver-1").write_text("new")
    with tarfile.open(Path(__file__).parent / "data" / "without-lists.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(tmp_path)
    put("scenario.json", json.dumps(SCENARIO))
    put("history.jsonl", HISTORY)
    put("a.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}")


def put(name, text=MINE):
    (path := Path(name)).parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


@pytest.mark.parametrize("out", ["new", "export"])
def test_an_export_replaces_only_what_an_export_wrote(out):
    names = ("logs/mine.log", "logs/kubelet-7.log", "logs/a.log.gz", "objects/jobs.json")
    mine = [put(f"{out}/{name}") for name in names]
    for _ in range(2):
        assert main(["logs", "--export", out]) == 0
    assert [path.read_text() for path in mine] == [MINE] * len(mine)
    assert set(Path(out).glob("*/*")) == {*mine, Path(out, "logs/apiserver-1.log")}
    assert Path(out, "logs/apiserver-1.log").read_text() == "new"
    edited = put(f"{out}/logs/apiserver-1.log")
    assert (main(["logs", "--export", out]), edited.read_text()) == (1, MINE)


CHECK = "chaos check --workload register history.jsonl --report out"
OPERATOR = "chaos operator --run true --workload a.yaml --report out"
RUN = "chaos run scenario.json --simulate --report out"


@pytest.mark.mostly_long(4)
@pytest.mark.parametrize("is_link", [False, True])
@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("logs --export out", "k8slite.json"),
        ("logs --export out", "logs/apiserver-1.log"),
        (RUN, "journal.jsonl"),
        (f"{RUN} --seeds 0:2", "trace.json"),
        (f"{RUN} --repeat 2", "report.html"),
        ("chaos report report --report out", "junit.xml"),
        (CHECK, "journal.jsonl"),
        (OPERATOR, "bug-1.yaml"),
        (OPERATOR, "journals/plan-2.jsonl"),
        ("kind out", "kind"),
        ("envtest out", "etcd"),
        ("up --detach --name other --dir out", "cluster.json"),
        ("up --detach --name other --dir out", ".k8slite"),
    ],
)
def test_a_file_with_one_of_our_names_is_refused_before_anything_is_written(
    command, name, is_link, capsys
):
    path = put(f"out/{name}")
    if is_link:
        path.symlink_to(path.rename(Path("elsewhere").absolute()))
    before = set(Path("out").rglob("*"))
    assert main(command.split()) != 0
    assert "out" in capsys.readouterr().err.splitlines()[-1]
    assert (path.read_text(), path.is_symlink()) == (MINE, is_link)
    assert set(Path("out").rglob("*")) == before


@pytest.mark.parametrize("command", ["chaos report report", CHECK.replace("out", "report")])
def test_a_report_without_a_list_can_be_written_again(command):
    page, mine = Path("report/report.html"), put("report/history-mine.jsonl", HISTORY)
    page.write_text(page.read_text() + "<!-- old -->")
    for _ in range(2):
        assert main(command.split()) == 3, "a run without load is inconclusive, as is a lone write"
    assert ("<!-- old -->" in page.read_text(), mine.read_text()) == (False, HISTORY)


def test_down_deletes_no_directory_that_only_looks_like_a_cluster():
    mine = [put(f"home/project/{name}") for name in ("cluster.json", "data/a", "logs/b")]
    assert main(["down", "--name", "project"]) == 1
    mine.append(put("home/local/.kubeconfig.2024-old"))
    assert main(["down"]) == 0
    assert [path.read_text() for path in mine] == [MINE] * len(mine)


@pytest.mark.parametrize("name", ["notes", ".notes.partial"])
def test_a_backup_replaces_only_a_backup(name):
    mine = put(name)
    with pytest.raises(CannotSave, match=f"{name} exists, and is not"):
        save(find("local"), Path("notes"), "1", volumes=False, images=False)
    assert mine.read_text() == MINE
