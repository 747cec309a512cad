"""Builds come from the user's cache exactly when their inputs are unchanged."""

import itertools
import os
import shutil
import subprocess
import time
import venv
from concurrent.futures import ThreadPoolExecutor

import pytest

from k8slite.kubelet.images.build import Recipe, build
from k8slite.kubelet.images.cache import BlobCache
from k8slite.kubelet.images.fingerprints import fingerprint
from k8slite.kubelet.images.merge import merge_layers
from k8slite.kubelet.images.python_app import python_recipe
from k8slite.kubelet.images.store import ImageStore
from tests.k8slite.kubelet.test_python_selection import install

pytestmark = pytest.mark.root


class Builds:
    """Builds each image in a new store, as for a new cluster, and keeps the slow steps."""

    def __init__(self, directory):
        self.directory, self.cache = directory, BlobCache(directory / "cache")
        self.numbers, self.steps, self.notes = itertools.count(), [], []

    def __call__(self, recipe):
        time.sleep(0.02)  # files that have only just changed are not cached
        store, self.steps, self.notes = self.directory / f"store-{next(self.numbers)}", [], []
        options = {"cache": self.cache.builds, "note": self.notes.append}
        return build(ImageStore(store), "app:1", recipe, self.steps.append, **options)

    @property
    def was_cached(self):
        return self.steps == ["loading the image"]


@pytest.fixture
def builds(tmp_path):
    return Builds(tmp_path)


@pytest.fixture
def data(tmp_path):
    (tmp_path / "data/inner").mkdir(parents=True)
    (tmp_path / "data/inner/file").write_text("old")
    (tmp_path / "data/other").write_text("one")
    (tmp_path / "data/link").symlink_to("other")
    return tmp_path / "data"


def contents(image):
    files = (each for each in image.layers[-1].rglob("*") if not each.is_dir())
    return {
        (str(each.relative_to(image.layers[-1])), each.lstat().st_mode): (
            each.readlink() if each.is_symlink() else each.read_bytes()
        )
        for each in files
    }


def rewrite_with_the_same_time(data):
    before = (data / "inner/file").stat()
    (data / "inner/file").write_text("new")
    os.utime(data / "inner/file", ns=(before.st_atime_ns, before.st_mtime_ns))


CHANGES = {
    "rewritten": rewrite_with_the_same_time,
    "added": lambda data: (data / "inner/more").write_text(""),
    "removed": lambda data: (data / "inner/file").unlink(),
    "executable": lambda data: (data / "other").chmod(0o755),
    "relinked": lambda data: [(data / "link").unlink(), (data / "link").symlink_to("inner/file")],
}


@pytest.mark.long
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("form", ["root", "included"])
def test_a_build_is_cached_until_an_input_changes(builds, data, form, change):
    recipe = Recipe(root=data) if form == "root" else Recipe(includes=(str(data),))
    first, second = builds(recipe), builds(recipe)
    assert builds.was_cached
    assert (second.id, second.size_bytes) == (first.id, first.size_bytes)
    assert contents(second) == contents(first)
    CHANGES[change](data)
    fresh = build(ImageStore(builds.directory / "uncached"), "app:1", recipe)
    assert contents(builds(recipe)) == contents(fresh) != contents(first)


def test_a_file_that_has_only_just_changed_has_no_fingerprint(data):
    changed = (data / "other").stat().st_ctime_ns
    assert not fingerprint([str(data / "other")], changed + 1000)
    assert fingerprint([str(data / "other")], changed + 10**10)


@pytest.mark.parametrize("name", ["layer/other", "entry.json"])
def test_a_damaged_entry_is_built_again(builds, data, name):
    expected = contents(builds(Recipe(root=data)))
    for path in builds.cache.directory.glob(f"builds/v1/*/{name}"):
        path.write_text("")
    assert (contents(builds(Recipe(root=data))), builds.was_cached) == (expected, False)
    assert (contents(builds(Recipe(root=data))), builds.was_cached) == (expected, True)


def test_builds_and_prunings_can_run_at_once(builds, data):
    expected = contents(builds(Recipe(root=data)))

    def act(number):
        return contents(builds(Recipe(root=data))) if number % 3 else builds.cache.prune() and None

    with ThreadPoolExecutor(6) as pool:
        assert list(filter(None, pool.map(act, range(30)))) == [expected] * 20


def test_the_limit_removes_the_build_that_was_used_longest_ago(builds, tmp_path):
    recipes = [Recipe(root=tmp_path / name) for name in ("used", "unused")]
    for recipe in recipes:
        recipe.root.mkdir()
        (recipe.root / "file").write_bytes(bytes(100_000))
    images = [builds(recipe) for recipe in (*recipes, recipes[0])]
    assert 100_000 < builds.cache.prune(keep_bytes=150_000).kept_bytes < 150_000
    assert (images[1].layers[0] / "file").stat().st_size == 100_000, "clusters keep their images"
    assert [builds(recipe) and builds.was_cached for recipe in recipes] == [True, False]


def run_in(image, root, *command):
    merge_layers(image.layers, root)
    env = dict(each.split("=", 1) for each in image.config.env)
    chroot = [shutil.which("chroot"), root, *command]
    done = subprocess.run(chroot, env=env, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.campaign
def test_a_python_image_follows_its_script_and_its_environment(builds, tmp_path):
    venv.create(tmp_path / "env", symlinks=True)
    (site,) = (tmp_path / "env").glob("lib/*/site-packages")
    install(site, "needed", "try: from later import WORD\nexcept ImportError: WORD = 'first'")
    install(site, "unused")
    script = tmp_path / "app.py"

    def built():
        return builds(python_recipe(Recipe(), str(tmp_path / "env/bin/python"), script))

    script.write_text("import needed")
    first = built()
    assert not list(first.layers[1].rglob("unused*"))
    assert (built().id, builds.was_cached) == (first.id, True)
    assert ": unused; add one with --package" in builds.notes[0]
    script.write_text("import needed; print(needed.WORD)")
    assert run_in(built(), tmp_path / "root-1", "python", "/app/app.py") == "first\n"
    assert builds.steps == ["writing layer 3", "loading the image"]
    install(site, "later", "WORD = 'second'")
    assert run_in(built(), tmp_path / "root-2", "python", "/app/app.py") == "second\n"


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.tool("java")
@pytest.mark.campaign
def test_java_comes_with_its_runtime(builds, tmp_path):
    image = builds(Recipe(programs=("java",)))
    # Without /proc, the launcher finds its libraries only by these two paths.
    home = dict(each.split("=", 1) for each in image.config.env)["JAVA_HOME"]
    java = ["env", f"LD_LIBRARY_PATH={home}/lib", f"{home}/bin/java"]
    assert "Runtime Environment" in run_in(image, tmp_path / "root", *java, "-version")
    assert not list(image.layers[1].rglob("*.jmod"))


@pytest.mark.tool("perl")
def test_an_interpreter_without_its_modules_gets_a_note(builds):
    builds(Recipe(programs=("perl",)))
    assert "--include" in builds.notes[0]
