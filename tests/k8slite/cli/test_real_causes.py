"""A command names a full disk or a stopping cluster, and refuses a huge file before it reads it."""

import errno
import json
import os
import threading
from pathlib import Path

import pytest

from k8slite.api.encoding import yaml_codec
from k8slite.cli import describe, up
from k8slite.cli.main import main
from k8slite.cluster.host import file_systems
from k8slite.cluster.launcher import stop
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import find
from k8slite.grammar import json_stream
from k8slite.grammar.documents import BadFile, parse_documents
from raftkv.base.atomic_files import replacing

NO_SPACE = errno.ENOSPC, os.strerror(errno.ENOSPC)


@pytest.fixture
def layout(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)
    layout = find("local")
    layout.claim("local")
    layout.write(ClusterSpec(), Place(port=1, slot=0, first_port=2))
    return layout


@pytest.fixture
def _full_disk(layout, monkeypatch):
    monkeypatch.setattr(file_systems, "is_full", lambda path: path.is_relative_to(layout.root))


@pytest.mark.usefixtures("_full_disk")
def test_a_start_on_a_full_disk_names_the_directory_once(layout, capsys):
    assert main(["start"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert line.endswith(f"the disk is full: free some space on the file system of {layout.root}")


@pytest.mark.usefixtures("layout")
def test_a_new_cluster_on_a_full_disk_gets_no_advice_about_runtimes(monkeypatch, capsys):
    monkeypatch.setattr(file_systems, "is_full", lambda path: True)
    assert main(["up", "--name", "new"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert "the disk is full" in line


@pytest.mark.usefixtures("_full_disk")
@pytest.mark.parametrize("error", [OSError(*NO_SPACE), ExceptionGroup("", [OSError(*NO_SPACE)])])
def test_a_failed_write_without_a_file_name_gets_the_full_directory(
    error, layout, monkeypatch, capsys
):
    def fail(name):
        raise error

    monkeypatch.setattr(describe, "existing", fail)
    assert main(["describe"]) == 1
    assert str(layout.root) in capsys.readouterr().err


def test_a_failed_write_of_a_draft_names_the_file_that_it_was_to_replace(tmp_path):
    with pytest.raises(OSError, match=r"backup\.tar"), replacing(tmp_path / "backup.tar"):
        raise OSError(*NO_SPACE)


@pytest.mark.parametrize("command", ["start", "up"])
def test_a_start_waits_until_a_stopping_cluster_has_stopped(command, layout, monkeypatch):
    supervisor = lock.take(layout.lock)
    layout.stopping.touch()
    ending = threading.Timer(0.05, supervisor.close)
    monkeypatch.setattr(up, "_tell", lambda words: "is stopping" in words and ending.start())
    monkeypatch.setattr(up, "_run", lambda *_, **__: int(layout.is_running()))
    assert main([command]) == 0


def test_a_stop_that_does_not_end_is_not_called_a_running_cluster(layout, monkeypatch, capsys):
    monkeypatch.setattr(stop, "STOP_SECONDS", 0)
    layout.stopping.touch()
    with lock.take(layout.lock):
        assert main(["start"]) == 1
    assert "is still stopping" in capsys.readouterr().err


@pytest.mark.parametrize("write", [json.dumps, yaml_codec.dump])
@pytest.mark.parametrize(
    ("value", "words"), [([1] * 11, "a list or mapping has more"), ([[1] * 10] * 10, "split it")]
)
def test_a_file_with_too_many_values_is_refused(write, value, words, monkeypatch):
    for module in (yaml_codec, json_stream):
        monkeypatch.setattr(module, "ITEMS_MAX", 10)
        monkeypatch.setattr(module, "FILE_VALUES_MAX", 100)
    assert parse_documents(write({"a": [1] * 10}), "a.yaml")
    with pytest.raises(BadFile, match=f"a.yaml: .*{words}"):
        parse_documents(write(json.loads(json.dumps({"a": value}))), "a.yaml")


@pytest.mark.usefixtures("layout")
def test_the_nodes_of_a_kind_config_are_counted_before_they_are_read(capsys):
    head = "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\nnodes:\n"
    Path("kind.yaml").write_text(head + "- role: worker\n" * 5001)
    assert main(["up", "--config", "kind.yaml"]) == 2
    assert "kind.yaml:3: nodes: must have at most 5,000 entries" in capsys.readouterr().err


@pytest.mark.usefixtures("layout")
def test_a_dry_run_refuses_a_manifest_whose_port_is_in_quotes(capsys):
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}}
    service["spec"] = {"ports": [{"port": "8080"}]}
    spec = {"setup": [service], "steps": [{"wait": "1s"}]}
    scenario = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec}
    Path("s.yaml").write_text(yaml_codec.dump(scenario))
    assert main(["chaos", "run", "s.yaml", "--dry-run"]) == 2
    assert "spec.ports.port" in capsys.readouterr().err
