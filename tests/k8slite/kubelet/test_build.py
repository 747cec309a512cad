"""The image built from this machine's files."""

from __future__ import annotations

import shutil
import subprocess
import tarfile
import venv
from pathlib import Path

import pytest

from k8slite.kubelet.images.build import Recipe, build
from k8slite.kubelet.images.host_files import CannotBuild
from k8slite.kubelet.images.merge import merge_layers
from k8slite.kubelet.images.python_app import find_python, python_recipe
from k8slite.kubelet.images.python_packages import Selection, select
from k8slite.kubelet.images.store import ImageStore
from tests.needs import can_chown

# Outside a user namespace, a non-root user has no containers, so layers are only verified.
unpacks_layers = pytest.mark.skipif(not can_chown(), reason="needs CAP_CHOWN to unpack layers")


def tree(path: Path) -> Path:
    (path / "bin").mkdir(parents=True)
    (path / "bin/server").write_text("#!/bin/sh\n")
    (path / "bin/server").chmod(0o755)
    (path / "bin/link").symlink_to("server")
    return path


@pytest.mark.parametrize("form", ["directory", "tar", "tar.gz"])
@unpacks_layers
def test_a_root_becomes_an_image(tmp_path: Path, form: str) -> None:
    root = tree(tmp_path / "root")
    if form != "directory":
        packed = tmp_path / f"root.{form}"
        with tarfile.open(packed, "w:gz" if form == "tar.gz" else "w") as tar:
            tar.add(root, arcname=".")
        root = packed
    store = ImageStore(tmp_path / "store")
    recipe = Recipe(root=root, entrypoint=("/bin/server",), env=("A=b",), user="1000")
    made = build(store, "mine:1", recipe)
    found = store.resolve("mine:1")
    assert found == made
    assert made.config.entrypoint == ("/bin/server",)
    assert made.config.user == "1000"
    assert "A=b" in made.config.env
    (layer,) = made.layers
    assert (layer / "bin/server").stat().st_mode & 0o777 == 0o755
    assert (layer / "bin/link").readlink() == Path("server")
    assert build(store, "mine:1", recipe).id == made.id, "the same makes the same"


@pytest.mark.tool("ldd")
@pytest.mark.tool("busybox")
@pytest.mark.root
def test_programs_come_with_their_libraries(tmp_path: Path) -> None:
    made = build(ImageStore(tmp_path / "store"), "tools:1", Recipe(programs=("tar",)))
    base, added = made.layers
    root = tmp_path / "root"
    for layer in (base, added):
        subprocess.run(["cp", "-a", f"{layer}/.", root], check=True)
    done = subprocess.run(
        ["chroot", root, "/usr/bin/tar", "--version"], capture_output=True, text=True, check=False
    )
    assert "GNU tar" in done.stdout, done.stderr


def test_what_is_not_there_is_told(tmp_path: Path) -> None:
    store = ImageStore(tmp_path / "store")
    with pytest.raises(CannotBuild, match="program 'frobnicate' does not exist"):
        build(store, "x:1", Recipe(programs=("frobnicate",)))
    (tmp_path / "file").write_text("hello")
    with pytest.raises(CannotBuild, match="neither a directory nor a tar file"):
        build(store, "x:1", Recipe(root=tmp_path / "file"))
    assert store.images() == []


@pytest.mark.long
@pytest.mark.root
def test_a_python_program_comes_with_its_environment(tmp_path: Path) -> None:
    venv.create(tmp_path / "my env", symlinks=True)
    (site,) = (tmp_path / "my env").glob("lib/*/site-packages")
    (site / "installed.py").write_text("WORD = 'hello'")
    (tmp_path / "helper.py").write_text("import sqlite3, ssl\nfrom installed import WORD")
    (tmp_path / "unrelated.py").write_text("")
    script = tmp_path / "app.py"
    script.write_text("import helper\nprint(helper.WORD)")
    recipe = python_recipe(Recipe(), find_python(str(tmp_path / "my env"), script), script)
    made = build(ImageStore(tmp_path / "store"), "app:1", recipe)
    merge_layers(made.layers, tmp_path / "root")
    command = [shutil.which("chroot"), tmp_path / "root", "python", *made.config.entrypoint[1:]]
    env = dict(each.split("=", 1) for each in made.config.env)
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    assert done.stdout == "hello\n", done.stderr
    assert not (tmp_path / "root/app/unrelated.py").exists()


@pytest.mark.root
def test_the_group_of_the_user_takes_effect(tmp_path: Path) -> None:
    recipe = Recipe(root=tree(tmp_path / "root"), user="1000:2000")
    made = build(ImageStore(tmp_path / "store"), "mine:1", recipe)
    assert ":1000:2000:" in (made.layers[0] / "etc/passwd").read_text()


def install(site, name, *requirements):
    info = site / f"{name}-1.dist-info"
    info.mkdir()
    lines = [f"Name: {name}", *(f"Requires-Dist: {each}" for each in requirements)]
    (info / "METADATA").write_text("\n".join(lines))
    (info / "RECORD").write_text(f"{name}.py,,\n{info.name}/RECORD,,\nshared/{name}.py,,\n")
    (site / f"{name}.py").write_text("")


def test_a_package_needs_its_requirements_and_those_of_its_extras(tmp_path):
    install(tmp_path, "shop", "Data.Base[fast]>=1", "absent; os_name == 'nt'", "web; extra == 'ui'")
    install(tmp_path, "data_base", "shop", 'speed ; extra == "fast"', 'lint ; extra == "dev"')
    for name in ("speed", "lint", "web"):
        install(tmp_path, name)
    lint, web = ({f"{name}.py", f"{name}-1.dist-info"} for name in ("lint", "web"))
    assert select(["shop"], [str(tmp_path)]) == Selection(lint | web, has_editable=False)
    assert select(["shop[ui]"], [str(tmp_path)]).unneeded == lint
    with pytest.raises(CannotBuild, match="'shpo' is not installed"):
        select(["shpo"], [str(tmp_path)])


@pytest.mark.long
@pytest.mark.slow
@unpacks_layers
def test_an_image_has_the_chosen_packages_and_the_included_files(tmp_path):
    venv.create(tmp_path / "env", symlinks=True)
    (site,) = (tmp_path / "env").glob("lib/*/site-packages")
    install(site, "shop")
    install(site, "lint")
    store, data = ImageStore(tmp_path / "store"), tree(tmp_path / "data")
    python = str(tmp_path / "env/bin/python")
    recipe = Recipe(programs=(python,), packages=("shop",), includes=(str(data),))
    added = build(store, "app:1", recipe).layers[-1]
    assert [each.name for each in (added / site.relative_to("/")).glob("*.py")] == ["shop.py"]
    assert (added / data.relative_to("/") / "bin/server").is_file()
    with pytest.raises(CannotBuild, match="/no/such does not exist"):
        build(store, "x:1", Recipe(includes=("/no/such",)))
    with pytest.raises(CannotBuild, match="no program runs on Python"):
        build(store, "x:1", Recipe(programs=("sh",), packages=("shop",)))


@pytest.mark.slow
@pytest.mark.tool("gcc")
def test_a_library_in_an_unusual_place_is_found_or_missed_by_name(tmp_path, monkeypatch):
    def gcc(source, *flags):
        command = ["gcc", "-xc", "-", *flags]
        subprocess.run(command, input=source, text=True, cwd=tmp_path, check=True)

    gcc("int odd(void) { return 0; }", "-shared", "-olibodd.so")
    gcc("int odd(void); int main(void) { return odd(); }", "-L.", "-lodd", "-oserver")
    store, recipe = ImageStore(tmp_path / "store"), Recipe(programs=(str(tmp_path / "server"),))
    with pytest.raises(CannotBuild, match=r"needs libodd\.so"):
        build(store, "odd:1", recipe)
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path))
    assert f"LD_LIBRARY_PATH={tmp_path}" in build(store, "odd:1", recipe).config.env
