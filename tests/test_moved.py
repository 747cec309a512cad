"""Former names keep working, and the installed package leaves a user's own modules alone."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from importlib import import_module
from inspect import getsource
from pathlib import Path
from types import SimpleNamespace

import pytest

import bench
import k8slite.moved
import raftkv.moved

MODULES = raftkv.moved.MODULES | k8slite.moved.MODULES | bench.MODULES
NAMES = raftkv.moved.NAMES | k8slite.moved.NAMES
SCRIPTS = Path(sys.executable).parent


def run(*command, cwd):
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)


def test_a_former_module_is_the_present_one():
    for former, present in MODULES.items():
        assert import_module(former) is import_module(present or former)


def test_a_former_name_is_the_present_one():
    for name, names in NAMES.items():
        module = import_module(name)
        for former, present in names.items():
            owner, _, member = former.rpartition(".")
            home, _, found = present.rpartition(":")
            if owner and home:
                method = getattr(getattr(module, owner), member).fget(7)
                assert (method.func, method.args) == (getattr(import_module(home), found), (7,))
            elif owner:
                owner = getattr(module, owner)
                ours = (c for c in owner.__mro__ if c.__module__.startswith(("k8slite", "raftkv")))
                assert re.search(rf"\b{present}\b", "".join(map(getsource, ours)))
                assert getattr(owner, member).fget(SimpleNamespace(**{present: 7})) == 7
            else:
                assert getattr(module, former) is getattr(import_module(home or name), found)


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "module",
    [
        "k8slite.apiserver",
        "bench",
        "bench.promises",
        "bench.check_perf",
        "bench.failover",
        "k8slite.scheduler.measure",
    ],
)
def test_a_former_module_runs_as_a_program(module, tmp_path):
    ran = run(sys.executable, "-m", module, "--help", cwd=tmp_path)
    assert (ran.returncode, ran.stdout[:6]) == (0, "usage:"), ran.stderr


@pytest.mark.parametrize(
    "imports",
    [
        "import bench.cluster.api as a, k8slite.bench.api as b",
        "from bench.cluster import api as a; import k8slite.bench.api as b",
        "from bench import promises as a; import raftkv.bench.scenarios.targets as b",
    ],
)
@pytest.mark.mostly_long(1)
def test_a_former_benchmark_is_the_present_one_without_another_import_first(imports, tmp_path):
    (tmp_path / "bench/cluster/__pycache__").mkdir(parents=True)  # as git leaves it in a checkout
    ran = run(sys.executable, "-c", f"{imports}; assert a is b", cwd=tmp_path)
    assert ran.returncode == 0, ran.stderr


@pytest.mark.parametrize("file", ["bench/mine.py", "bench/load.py"])
def test_a_users_own_bench_folder_is_not_hidden(file, tmp_path):
    (tmp_path / "bench").mkdir()
    (tmp_path / file).write_text("print('mine')")
    ran = run(sys.executable, "-m", file.removesuffix(".py").replace("/", "."), cwd=tmp_path)
    assert ran.stdout == "mine\n"


@pytest.mark.parametrize("file", ["bench.py", "bench/__init__.py"])
def test_a_users_own_bench_that_is_installed_after_ours_is_not_hidden(file, tmp_path):
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).write_text("WHOSE = 'mine'")
    program = f"import sys; sys.path += [{str(tmp_path)!r}]; import bench; print(bench.WHOSE)"
    assert run(sys.executable, "-c", program, cwd="/").stdout == "mine\n"


def test_the_former_benchmarks_work_with_two_copies_of_bench_on_the_path(tmp_path):
    """As in a checkout, if the wheel is installed too."""
    (tmp_path / "bench").mkdir()
    shutil.copy(bench.__file__, tmp_path / "bench")
    ran = run(sys.executable, "-m", "bench.promises", "--help", cwd=tmp_path)
    assert (ran.returncode, ran.stdout[:6]) == (0, "usage:"), ran.stderr


@pytest.mark.long
def test_a_benchmark_and_its_children_import_nothing_from_the_working_directory(tmp_path):
    for name in ("bench", "raftkv", "trio", "json"):
        (tmp_path / f"{name}.py").write_text(f"raise SystemExit('the user has a {name}.py')")
    flags = (
        "--sizes",
        "1",
        "--clients",
        "1",
        "--seconds",
        "0.2",
        "--rounds",
        "1",
        "--dir",
        str(tmp_path),
    )
    ran = run(SCRIPTS / "raftkv", "bench", *flags, cwd=tmp_path)
    assert ran.returncode == 0, ran.stderr


def test_one_rule_forwards_every_module_of_a_moved_package(tmp_path):
    for file in ("__init__", "new/__init__", "new/deep/__init__", "new/deep/kept", "left"):
        path = tmp_path / f"shop/{file}.py"
        path.parent.mkdir(exist_ok=True)
        path.touch()
    program = """if True:
        import importlib.util
        from raftkv.base import aliases
        aliases.install({"shop.old": "shop.new", "shop.new.leaver": "shop.left"}, {})
        from shop.old import leaver
        import shop.old.deep.kept, shop.old.leaver, shop.new.deep.kept
        assert shop.old.deep.kept.__name__ == "shop.new.deep.kept"
        assert leaver is shop.old.leaver is shop.left
        assert importlib.util.find_spec("shop.old.missing") is None
    """
    ran = run(sys.executable, "-c", program, cwd=tmp_path)
    assert ran.returncode == 0, ran.stderr
