"""A script of Node.js comes into an image with its package."""

import json
import os
import shutil
import subprocess

import pytest

from k8slite.kubelet.images.build import Recipe, build
from k8slite.kubelet.images.host_files import HostFiles
from k8slite.kubelet.images.merge import merge_layers
from k8slite.kubelet.images.node_packages import packages_of
from k8slite.kubelet.images.programs import Programs
from k8slite.kubelet.images.store import ImageStore


def package(path, *requires, **manifest):
    path.mkdir(parents=True)
    manifest["dependencies"] = dict.fromkeys(requires, "*")
    (path / "package.json").write_text(json.dumps(manifest))
    return path


@pytest.mark.parametrize("place", ["lib/node_modules", "share/nodejs"])
def test_a_package_comes_with_all_that_it_requires_and_nothing_else(tmp_path, place):
    top = tmp_path / place
    tool = package(top / "@scope/tool", "nested", "missing")
    package(tool / "node_modules/nested", "hoisted")
    package(top / "hoisted", "@scope/tool")
    package(top / "unrelated")
    (tmp_path / "tool").symlink_to(tool / "bin/cli.js")
    assert packages_of(str(tmp_path / "tool")) == [str(tool), str(top / "hoisted")]


def test_a_script_of_the_users_project_does_not_bring_that_project(tmp_path):
    assert packages_of(str(package(tmp_path / "project") / "server.js")) == []


def test_the_note_on_an_interpreter_appears_once_until_its_modules_are_included(tmp_path):
    shutil.copy(shutil.which("true"), tmp_path / "ruby3.1")
    programs = Programs(HostFiles())
    for name in ("a", "b"):
        (tmp_path / name).write_text(f"#!{tmp_path}/ruby3.1\n")
        programs.add(str(tmp_path / name))
    programs.include(str(package(tmp_path / "data")))
    assert [note.split()[0] for note in programs.notes] == ["ruby"]
    programs.include(str(package(tmp_path / "lib/ruby/3.1")))
    assert programs.notes == []


@pytest.mark.long
@pytest.mark.root
@pytest.mark.skipif(not shutil.which("npm"), reason="needs npm")
@pytest.mark.tool("busybox")
def test_npm_start_works_in_the_image_with_this_machines_dash(tmp_path):
    project = package(tmp_path / "web", scripts={"start": "node -p 6*7"})
    notes = []
    recipe = Recipe(programs=("npm",), includes=(str(project),))
    made = build(ImageStore(tmp_path / "store"), "web:1", recipe, note=notes.append)
    merge_layers(made.layers, tmp_path / "root")
    env = dict(variable.split("=", 1) for variable in made.config.env)
    command = [shutil.which("chroot"), tmp_path / "root", "npm", "--prefix", project, "start"]
    env |= {"HOME": "/root", "npm_config_update_notifier": "false"}
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    assert (done.stdout.split()[-1:], notes) == (["42"], []), done.stderr
    has_dash = os.path.realpath("/bin/sh").endswith("/dash")
    assert ("npm_config_script_shell" in env) == has_dash
