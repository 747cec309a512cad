"""An option of `up` is declared once, and all its forms follow from that."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import attrs
import pytest

from k8slite.cli.main import main
from k8slite.cluster.options.description import Description
from k8slite.cluster.settings import up_options
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout, find

PLACE = Place(port=6443, slot=0, first_port=20000)
ADDED = """\
    pods_per_node: int = flag(PODS, integer(1, 250), "the most pods on a node", 110)
    motd_file: str = flag(CONFIGURATION, FILE, "a greeting")
"""
# `k8slite`, with the declarations of the file that is named first. It stores new clusters, and
# starts none.
PROGRAM = """
import importlib.util, sys
found = importlib.util.spec_from_file_location("k8slite.cluster.settings.up_options", sys.argv[1])
sys.modules[found.name] = module = importlib.util.module_from_spec(found)
found.loader.exec_module(module)

from k8slite.cli import command, up
from k8slite.cluster.settings.place import Place

def store(name, layout, new, **_):
    if new:
        layout.claim(name)
        layout.write(new, Place(port=6443, slot=0, first_port=20000))
    return 0

up._run = store
sys.exit(command.main(sys.argv[2:]))
"""
FAKE = ("--runtime", "fake")


@pytest.fixture(autouse=True)
def _own_home(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)


def stored(spec: ClusterSpec) -> Layout:
    layout = find(spec.name)
    layout.claim(spec.name)
    layout.write(spec, PLACE)
    return layout


@pytest.mark.long
@pytest.mark.slow
def test_one_line_adds_a_flag_its_help_a_field_of_descriptions_and_a_stored_field(tmp_path):
    source, last = Path(up_options.__file__).read_text(), "    controllers: str = "
    Path("declared.py").write_text(source.replace(last, ADDED + last))

    def k8slite(*words, code=0):
        command = [sys.executable, "-c", PROGRAM, "declared.py", *words]
        ran = subprocess.run(command, capture_output=True, text=True, timeout=60)
        assert ran.returncode == code, ran.stderr
        return ran.stderr if code else ran.stdout

    def added_in(name):
        spec = json.loads(find(name).config.read_text())["spec"]
        return spec["pods_per_node"], spec["motd_file"]

    group = k8slite("up", "--help-all").split("pods and services:")[1].split("\n\n")[0]
    assert "--pods-per-node N the most pods on a node" in " ".join(group.split())

    flags = *FAKE, "--pods-per-node", "7", "--motd-file", "motd"
    assert "--motd-file motd: the file does not exist" in k8slite("up", *flags, code=1)
    Path("motd").touch()
    k8slite("up", *flags)
    assert added_in("local") == (7, str(tmp_path / "motd"))
    assert "exists already, with --pods-per-node 7" in k8slite("up", "--pods-per-node=8", code=1)

    described = k8slite("describe")
    Path("cluster.yaml").write_text(described)
    k8slite("up", "--name", "copy", "--config", "cluster.yaml")
    assert added_in("copy") == added_in("local")
    Path("cluster.yaml").write_text(described.replace("podsPerNode: 7", "podsPerNode: 0"))
    refusal = k8slite("up", "--config", "cluster.yaml", code=2)
    assert "podsPerNode: must be a whole number from 1 to 250" in refusal

    stored(ClusterSpec(name="older", runtime="fake"))
    k8slite("up", "--name", "older", "--pods-per-node", "110")


def test_a_description_has_the_defaults_of_a_stored_cluster_unless_up_decides():
    spec, described = attrs.asdict(ClusterSpec()), attrs.asdict(Description())
    switches = "fast", "realistic", "isolated_nodes"
    differing = {name for name in described if described[name] != spec.get(name)}
    assert differing == {"control_planes", "nodes", "runtime", "proxy", "dir", *switches}


def test_a_stored_cluster_is_recognised_without_its_marker():
    layout = stored(ClusterSpec())
    layout.marker.unlink()
    assert layout.is_ours()


@pytest.mark.parametrize(
    ("flags", "has"),
    [
        ("--zones 2", "with --zones 1"),
        ("--fast", "without --fast"),
        ("--port 1", "with --port 6443"),
        ("--runtime auto --proxy auto --port 0 --cert-sans a", "without --cert-sans"),
        ("--store memory", "with --store raftkv"),
        ("--audit-policy-file a", "without --audit-policy-file"),
    ],
)
def test_a_cluster_that_exists_refuses_other_flags(flags, has, capsys):
    stored(ClusterSpec())
    assert main(["up", "--detach", *flags.split()]) == 1
    assert f"exists already, {has}:" in capsys.readouterr().err
