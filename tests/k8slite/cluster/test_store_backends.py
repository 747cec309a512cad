"""`--store NAME` finds plugins by their entry points, and commands follow a store's traits."""

from __future__ import annotations

import contextlib
import shutil
import sys

import pytest

from k8slite.cli import up
from k8slite.cli.main import main
from k8slite.cluster.backup.reading import CannotRead, read_objects
from k8slite.cluster.backup.restoring import on_raftkv
from k8slite.cluster.export import export
from k8slite.cluster.options.description import document_of
from k8slite.cluster.options.reading import new_spec, parse_options
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import InvalidSpec
from k8slite.cluster.settings.store_backends import find_store, store_names
from k8slite.cluster.state.layout import find

PLUGINS = """
from contextlib import asynccontextmanager

from k8slite.apiserver.store.base import ANY, Write
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.cluster.settings.store_backends import StoreBackend

@asynccontextmanager
async def open_it(settings):
    assert settings.directory.is_dir()
    store = MemoryStore()
    await store.commit([Write(b"/registry/core/configmaps/a/b", settings.argument.encode(), ANY)])
    yield store

async def undecorated(settings):
    yield MemoryStore()

LOCAL = StoreBackend(open=open_it)
REMOTE = StoreBackend(open=open_it, argument="URL", is_shared=True, is_external=True)
BARE = StoreBackend(open=undecorated)
MEMBERS = StoreBackend(open=open_it, has_members=True)
"""
POINTS = {
    "local": "shop_stores:LOCAL",
    "remote": "shop_stores:REMOTE",
    "bare": "shop_stores:BARE",
    "members": "shop_stores:MEMBERS",
    "function": "shop_stores:open_it",
    "missing": "shop_stores_gone:STORE",
    "twice": "shop_stores:LOCAL",
    "memory": "shop_stores:LOCAL",
}


def install(directory, package, points):
    info = directory / f"{package}-1.0.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text(f"Name: {package}\nVersion: 1.0\n")
    lines = "".join(f"{name} = {value}\n" for name, value in points.items())
    (info / "entry_points.txt").write_text(f"[k8slite.stores]\n{lines}")


@pytest.fixture(autouse=True)
def site(tmp_path, monkeypatch):
    """A directory of installed packages."""
    directory = tmp_path / "site"
    install(directory, "shop", POINTS)
    install(directory, "rival", {"twice": "shop_stores:REMOTE"})
    (directory / "shop_stores.py").write_text(PLUGINS)
    monkeypatch.syspath_prepend(directory)
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    find_store.cache_clear()
    yield directory
    find_store.cache_clear()
    sys.modules.pop("shop_stores", None)


@pytest.fixture
def run(capsys):
    def run(words):
        try:
            code = main(words.split())
        except SystemExit as end:
            code = end.code
        return code, " ".join("".join(capsys.readouterr()).split())

    return run


@pytest.fixture
def create(run, monkeypatch):
    """Store a cluster as `up` does, without starting it."""

    def store(name, layout, new, **_):
        layout.claim(name)
        layout.write(new, Place(port=6443, slot=0, first_port=20000))
        return 0

    def create(flags):
        with monkeypatch.context() as patch:
            patch.setattr(up, "_run", store)
            code, words = run(f"up --api-only {flags}")
        assert code == 0, words
        return find("local")

    return create


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ("redis", "'redis' is not installed (available: raftkv, memory, etcd, bare, function,"),
        ("missing", "(ModuleNotFoundError: No module named 'shop_stores_gone'). Fix or reinstall"),
        ("function", "shop_stores:open_it is not an instance of k8slite.stores.StoreBackend"),
        ("bare", "@asynccontextmanager"),
        ("members", "only built-in stores"),
        ("twice", "provided by rival and shop"),
        ("remote", "needs an argument: --store remote=URL"),
        ("etcd=", "needs an argument: --store etcd=https://"),
        ("local=x", "takes no argument"),
        ("local --control-planes 3", "--store local allows only one API server"),
        ("local --election-timeout 2s", "leave out --store"),
    ],
)
def test_up_explains_why_a_store_cannot_be_used(run, flags, expected):
    code, words = run(f"up --api-only --store {flags}")
    assert code == 2
    assert expected in words
    assert not find("local").exists()


def test_a_config_file_reports_the_line_of_an_unknown_store(run, tmp_path):
    file = tmp_path / "cluster.yaml"
    file.write_text("apiVersion: k8slite.io/v1\nkind: Cluster\nspec:\n  store: redis\n")
    code, words = run(f"up --config {file}")
    assert code == 2
    assert "cluster.yaml:4" in words
    assert "'redis' is not installed" in words


def test_a_plugin_cannot_replace_a_built_in_store():
    assert not find_store("memory").backend.is_durable
    assert store_names().count("memory") == 1


def test_an_unshared_store_gets_one_control_plane_and_refuses_what_it_cannot_do(create, run):
    layout = create("--store local")
    spec, place = layout.read()
    assert (spec.control_planes, spec.raft_members, spec.store_package) == (1, 0, "shop")
    with pytest.raises(CannotRead, match="with --store local, only the API server can read"):
        read_objects(layout, spec, place)
    code, words = run("repair")
    assert code == 1
    assert "with --store local, the cluster has no members to repair" in words


def test_no_output_shows_a_plugins_argument(create, run, tmp_path):
    layout = create("--store remote=Zq8vN3kLw0pXy")
    for command in ("list -o json", "describe", "up --store remote=other"):
        assert "[hidden]" in run(command)[1]
        assert "Zq8v" not in run(command)[1]
    export(layout, {}, "1", tmp_path / "export")
    assert "[redacted]" in (tmp_path / "export/cluster.json").read_text()
    spec, _ = layout.read()
    described = parse_options("local", {"config": document_of(spec)})
    assert new_spec(described, layout.root, spec)[0].store_argument == "Zq8vN3kLw0pXy"
    with pytest.raises(InvalidSpec, match="in place of"):
        new_spec(described, layout.root)


def test_a_printed_kubeconfig_makes_its_file_private(create, tmp_path):
    create("--store local").kubeconfig.write_text("users: []\n")
    with (tmp_path / "out").open("w") as file, contextlib.redirect_stdout(file):
        (tmp_path / "out").chmod(0o644)
        assert main(["kubeconfig"]) == 0
    assert (tmp_path / "out").stat().st_mode & 0o777 == 0o600


def test_a_shared_store_is_opened_with_its_argument_for_a_backup(create, run):
    layout = create("--store remote=db://host?a=b")
    spec, place = layout.read()
    assert (spec.control_planes, spec.kept_in) == (3, "remote=db://host?a=b")
    _, items = read_objects(layout, spec, place)
    assert [item.value for item in items] == [b"db://host?a=b"]
    assert on_raftkv(spec).kept_in == "raftkv"
    code, words = run("down --delete-etcd-data")
    assert code == 0
    assert "Its objects are still in the external store 'remote'." in words


@pytest.mark.parametrize("store", ["local", "remote=x"])
def test_a_cluster_whose_plugin_is_uninstalled_does_not_start_but_can_be_deleted(
    create, run, site, store
):
    layout = create(f"--store {store}")
    shutil.rmtree(site)
    find_store.cache_clear()
    code, words = run("start")
    assert code == 1
    assert "is not installed" in words
    assert "created with the package shop" in words
    assert "is stopped" in run("status")[1]
    assert run("down")[0] == 0
    assert not layout.root.exists()
