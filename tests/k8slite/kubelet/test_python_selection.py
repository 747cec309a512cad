"""An image of a Python program has the packages that the program can use, and no others."""

import json

import pytest

from k8slite.kubelet.images.build import Recipe
from k8slite.kubelet.images.host_files import CannotBuild
from k8slite.kubelet.images.python_app import python_recipe
from k8slite.kubelet.images.python_packages import select
from k8slite.kubelet.images.python_selection import choose
from k8slite.kubelet.images.python_uses import uses_of_source

BY_NAME = "import importlib\ndef load(name): return importlib.import_module(name)\n"


def install(site, name, source="", *requirements, groups=(), files=()):
    info = site / f"{name}-1.dist-info"
    info.mkdir(parents=True)
    lines = [f"Name: {name}", *(f"Requires-Dist: {each}" for each in requirements)]
    (info / "METADATA").write_text("\n".join(lines))
    (info / "entry_points.txt").write_text("".join(f"[{g}]\nx = {name}\n" for g in groups))
    (info / "RECORD").write_text("".join(f"{each},,\n" for each in (f"{name}.py", *files)))
    (site / f"{name}.py").write_text(source)
    return info


@pytest.fixture
def site(tmp_path):
    site = tmp_path / "lib/site-packages"
    install(site, "web", "try:\n    import fast\nexcept ImportError: pass\nimport pytest", "base")
    install(site, "plain", "", 'large; extra == "gpu"')
    install(site, "orm", BY_NAME, 'driver; extra == "db"', 'large; extra == "docs"')
    install(site, "dialect", groups=["orm.dialects"])
    install(site, "skin", groups=["shop.themes"])
    install(site, "tool", files=["../../bin/tool-cli"])
    for name in ("base", "fast", "driver", "large", "pytest"):
        install(site, name)
    (site / "loose.py").write_text("import base")
    return site


def taken(site, source, *wanted, others=()):
    choice = choose(uses_of_source(source, "app.py"), wanted, [str(site)], list(map(str, others)))
    return {each.stem for each in site.glob("*.py") if str(each) not in choice.skipped}


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("import json\nprint('large')", ""),
        ("import os, \\\n  web.server as server", "web base fast"),
        ("def f():\n    from plain import x", "plain"),
        ("import loose", "loose base"),
        ("import orm", "orm driver dialect"),
        ("import plain\nplain.connect('db+driver://host')", "plain driver"),
        ("import plain\nplain.serve('large.app:main')", "plain large"),
        ("import importlib\nimportlib.import_module('large.part')", "large"),
        ("from importlib.metadata import entry_points\nentry_points(group='shop.themes')", "skin"),
        ("import subprocess\nsubprocess.run('tool-cli --all', shell=True)", "tool"),
        ("import os\nos.system('python -m large')", "large"),
    ],
)
def test_a_program_gets_what_it_uses(site, source, expected):
    assert taken(site, source) == set(expected.split())


def test_more_packages_can_be_asked_for(site):
    assert taken(site, "import loose", "Plain[gpu]") == {"loose", "base", "plain", "large"}
    with pytest.raises(CannotBuild, match="'plian' is not installed"):
        taken(site, "", "plian")


def test_naming_packages_keeps_all_that_it_once_did(site):
    """`--package` took the named ones, their requirements, and modules of no package."""
    source = "import importlib, os\nimportlib.import_module(os.environ['PLUGIN'])"
    assert taken(site, source, "Plain[gpu]") == {"plain", "large", "loose", "base"}


def test_a_package_that_runs_at_each_start_stays(site):
    install(site, "hook", "import base", files=["hook.pth"])
    (site / "hook.pth").write_text("import hook")
    assert taken(site, "") == {"hook", "base"}


def test_the_startup_hook_of_debians_setuptools_goes_with_it(site):
    info = install(site, "setuptools")
    (info / "RECORD").unlink()
    (info / "top_level.txt").write_text("_distutils_hack\nsetuptools\n")
    (site / "_distutils_hack").mkdir()
    (hook := site / "distutils-precedence.pth").write_text("import _distutils_hack")
    for name, is_left_out in (("plain", True), ("setuptools", False)):
        choice = choose(uses_of_source(f"import {name}", ""), (), [str(site)], [])
        assert (str(hook) in choice.skipped) == is_left_out
        assert (hook.name in select([name], [str(site)]).unneeded) == is_left_out


def test_an_editable_project_comes_only_if_it_is_imported(site, tmp_path):
    (project := tmp_path / "my shop/src").mkdir(parents=True)
    (project / "orders.py").write_text("import fast")
    origin = {"url": project.parent.as_uri(), "dir_info": {"editable": True}}
    (install(site, "shop", "", "base") / "direct_url.json").write_text(json.dumps(origin))
    assert taken(site, "import orders", others=[project]) >= {"shop", "base", "fast"}
    choice = choose(uses_of_source("import plain", ""), (), [str(site)], [str(project)])
    assert (str(project) in choice.skipped, "shop" in choice.left_out) == (True, True)


@pytest.mark.parametrize(
    ("call", "is_computed"),
    [
        ("import_module(os.environ['DRIVER'])", True),
        ("import_module('db_' + name)", True),
        ("__import__(f'{name}.api')", True),
        ("from importlib import import_module as load", True),
        ("import_module(f'drivers.{name}')", False),
        ("import_module('.' + name, __package__)", False),
        ("from importlib import import_module", False),
    ],
)
def test_a_computed_import_may_need_anything(call, is_computed):
    unseen = uses_of_source(f"import os\n{call}", "app.py").unseen
    assert unseen.startswith("app.py:2 ") == is_computed


def test_settings_and_commands_count_and_an_interpreter_alone_may_run_anything(tmp_path):
    (tmp_path / "main.py").write_text("import web")
    (tmp_path / "log.yaml").write_text("class: colors.Formatter")
    settings = Recipe(env=("URL=db+driver://host",), command=("--loop", "fast"))
    uses = python_recipe(settings, "/env/bin/python", tmp_path).uses
    assert (uses.modules, uses.unseen) == ({"web"}, "")
    assert uses.words >= {"colors", "driver", "fast"}
    assert python_recipe(Recipe(entrypoint=("python3",)), "/env/bin/python", None).uses.unseen
    assert python_recipe(settings, "/env/bin/python", tmp_path, all_packages=True).uses is None


def test_a_script_is_python_whatever_its_name(tmp_path):
    (tmp_path / "server.txt").write_text("import web")
    assert python_recipe(Recipe(), "/bin/python", tmp_path / "server.txt").uses.modules == {"web"}
