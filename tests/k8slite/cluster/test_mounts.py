"""`--mount`, and which clusters have isolated nodes, without starting any cluster."""

from __future__ import annotations

import argparse

import attrs
import pytest

from k8slite.cli.common import notes_on_files
from k8slite.cli.main import main
from k8slite.cli.reconfigure import wanted_spec
from k8slite.cluster.changes.configuring import kubelets_to_restart, unchangeable
from k8slite.cluster.host import capabilities, requirements
from k8slite.cluster.nodes.settings import host_paths_of
from k8slite.cluster.options.description import document_of
from k8slite.cluster.options.reading import new_spec, parse_flags, parse_options
from k8slite.cluster.settings.mounts import SharedPath, parse_mounts
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec
from k8slite.cluster.state.layout import Layout
from k8slite.grammar.fields import Invalid
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.worlds.processes import clusters

HEAD = {"apiVersion": "k8slite.io/v1", "kind": "Cluster"}
KIND = {"apiVersion": "kind.x-k8s.io/v1alpha4", "kind": "Cluster"}
SHARED = ClusterSpec(runtime="oci", proxy="iptables")
PLACE = Place(port=6443, slot=0, first_port=20000)
ISOLATED = attrs.evolve(SHARED, isolated_nodes=True)


@pytest.fixture
def spec_of(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(requirements, "container_problem", lambda directory: None)
    monkeypatch.setattr(requirements, "limits_problem", lambda: None)
    monkeypatch.setattr(capabilities, "why_no_cri", lambda endpoint: "")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "site").mkdir()
    return lambda **options: new_spec(parse_options("a", options), tmp_path)[0]


@pytest.fixture
def scenario_of(spec_of, tmp_path):
    def read(cluster, **settings):
        (tmp_path / "s.yaml").write_text(
            "apiVersion: k8slite.io/v1\nkind: Scenario\nmetadata: {name: s}\n"
            f"spec: {{cluster: {cluster}, steps: [wait: 1s]}}\n"
        )
        return read_scenario(tmp_path / "s.yaml", settings=settings)

    return read


@pytest.mark.parametrize(
    ("options", "is_isolated"),
    [
        ({}, True),
        ({"config": KIND}, True),
        ({"config": {**HEAD, "spec": {"isolatedNodes": None}}}, True),
        ({"upstream": True}, True),
        ({"runtime": "cri"}, True),
        ({"runtime": "cri=unix:///run/crio.sock"}, True),
        ({"isolated_nodes": False}, False),
        ({"config": {**HEAD, "spec": {"isolatedNodes": False}}}, False),
        ({"config": {**HEAD, "spec": {"isolatedNodes": True}}, "isolated_nodes": False}, False),
        ({"runtime": "process"}, False),
        ({"runtime": "fake", "isolated_nodes": False}, False),
    ],
)
def test_nodes_that_run_containers_are_isolated_unless_the_user_opts_out(
    options, is_isolated, spec_of
):
    spec = spec_of(**options)
    assert spec.isolated_nodes is is_isolated
    assert spec_of(config=document_of(spec)).isolated_nodes is is_isolated


def test_an_add_on_cannot_have_shared_nodes(spec_of):
    with pytest.raises(InvalidSpec, match="leave out --isolated-nodes=false"):
        spec_of(disable_default_cni=True, isolated_nodes=False)


@pytest.mark.parametrize("is_isolated", [False, True])
def test_a_file_that_does_not_state_isolation_fits_any_existing_cluster(
    is_isolated, spec_of, tmp_path
):
    spec = spec_of(isolated_nodes=is_isolated)
    place = Place(port=6443, slot=1, first_port=20000)
    wanted = wanted_spec(parse_options("a", {"config": HEAD}), Layout(tmp_path), spec, place)
    assert unchangeable(spec, wanted) == []


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        (SHARED, "up --detach --name local --isolated-nodes"),
        (ClusterSpec(), "--runtime oci --isolated-nodes"),
        (attrs.evolve(ISOLATED, mount="/no/such"), "the mount /no/such does not exist"),
    ],
)
def test_starting_says_how_the_nodes_depend_on_the_machines_files(spec, words):
    (note,) = notes_on_files(spec)
    assert words in note
    assert notes_on_files(attrs.evolve(spec, nodes=0)) == notes_on_files(ISOLATED) == []


@pytest.mark.parametrize(
    ("text", "mount"),
    [
        ("/a", SharedPath("/a")),
        ("/a:ro", SharedPath("/a", "", True)),
        ("ro", SharedPath("ro")),
        ("a b://b/../c/:rw", SharedPath("a b", "/c")),
        (r"/a\:1\,2\\:/b:ro", SharedPath("/a:1,2\\", "/b", True)),
    ],
)
def test_a_mount_is_written_as_it_is_read(text, mount):
    assert parse_mounts(text) == parse_mounts(str(mount)) == [mount]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("site:www", "must be absolute"),
        ("site:/www:readonly", "must be PATH"),
        (":/www", "must be PATH"),
        ("gone", "gone: No such file"),
        ("/", "as in /:/host"),
        ("site:/", "as in /:/host"),
    ],
)
def test_a_bad_mount_is_refused_before_anything_starts(text, words, spec_of, tmp_path, capsys):
    try:
        code = main(["up", "--detach", "--mount", text])
    except SystemExit as exited:
        code = exited.code
    assert code in (1, 2)
    assert words in capsys.readouterr().err
    assert not (tmp_path / "home" / "local").exists()


def test_flags_add_to_the_mounts_of_a_file_and_a_nodes_own_mount_wins(spec_of, tmp_path):
    directory = tmp_path / "a,b:c"
    directory.mkdir()
    (directory / "c.yaml").write_text(
        "apiVersion: k8slite.io/v1\nkind: Cluster\nspec:\n"
        "  mount: [.:/here, {hostPath: /dev/null, readOnly: true}, /tmp:/www]\n"
        "  nodes: [{}, {mounts: [{hostPath: /usr, nodePath: /here}]}]\n"
    )
    flags = vars(parse_flags(["--mount", "site:/www:ro", "--mount", "site"]))
    spec = spec_of(config=directory / "c.yaml", mount=flags["mount"])
    site = str(tmp_path / "site")
    both = ((site, site, False), ("/dev/null", "/dev/null", True))
    www = ("/www", site, True)
    assert host_paths_of(spec, 1) == (*both, ("/here", str(directory), False), www)
    assert host_paths_of(spec, 2) == (*both, ("/here", "/usr", False), www)
    assert spec_of(config=document_of(spec)) == spec == ClusterSpec.from_json(spec.to_json())
    assert spec_of(mount=[directory]).mounts_of(1) == [SharedPath(str(directory))]


def test_a_new_mount_reboots_the_nodes_of_an_existing_cluster():
    wanted = attrs.evolve(ISOLATED, mount="/srv")
    assert (unchangeable(ISOLATED, wanted), kubelets_to_restart(ISOLATED, wanted)) == ([], [1, 2])


def test_the_flag_of_chaos_run_adds_to_the_mounts_of_a_scenario(scenario_of, tmp_path):
    from k8slite.cli.chaos_run import add_commands

    parser = argparse.ArgumentParser()
    add_commands(parser.add_subparsers())
    arguments = parser.parse_args(["run", "s.yaml", "--mount", "/usr:ro", "--mount", "site:/b"])
    scenario = scenario_of("{mount: [site:/a]}", **dict(arguments.set))
    spec = clusters.plan_cluster(scenario.cluster, scenario.directory)
    assert spec.isolated_nodes
    assert spec.mount == f"{tmp_path}/site:/a,/usr:ro,{tmp_path}/site:/b"


@pytest.mark.parametrize(
    ("cluster", "refused", "accepted"),
    [
        ("{isolatedNodes: true}", SHARED, ISOLATED),
        ("{isolatedNodes: false}", ISOLATED, SHARED),
        ("{disableDefaultCNI: true}", ISOLATED, attrs.evolve(ISOLATED, disable_default_cni=True)),
        ("{mount: /usr:/usr}", ISOLATED, attrs.evolve(ISOLATED, mount="/srv,/usr")),
        ("{proxy: nftables}", ISOLATED, attrs.evolve(ISOLATED, proxy="nftables")),
        ("{fast: true}", ISOLATED, attrs.evolve(ISOLATED, fast=True)),
        ("{realistic: true}", attrs.evolve(ISOLATED, fast=True), ISOLATED),
        ("{metrics: true}", ISOLATED, attrs.evolve(ISOLATED, metrics=True)),
        ("{allowEgress: false}", ISOLATED, attrs.evolve(ISOLATED, allow_egress="none")),
        ("{electionTimeout: 2000ms}", ISOLATED, attrs.evolve(ISOLATED, election_timeout="2s")),
        ("{nodes: 3}", ISOLATED, attrs.evolve(ISOLATED, nodes=4)),
        (
            "{controlPlanes: 5}",
            attrs.evolve(ISOLATED, control_planes=1),
            attrs.evolve(ISOLATED, control_planes=5),
        ),
    ],
)
def test_a_running_cluster_must_have_each_option_that_a_scenario_states(
    cluster, refused, accepted, scenario_of
):
    with pytest.raises(Invalid, match="leave out --name"):
        clusters.check_options(scenario_of(cluster), refused, PLACE)
    clusters.check_options(scenario_of(cluster), accepted, PLACE)
    clusters.check_options(scenario_of("{}"), refused, PLACE)
