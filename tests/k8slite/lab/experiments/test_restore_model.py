"""Random faults, cleanups, restores, interruptions and full disks, checked against a model."""

import contextlib
import errno
import json
import random
from collections import Counter
from pathlib import Path

import pytest

from k8slite.api import meta
from k8slite.cli.main import main
from k8slite.cluster import trash as trash_module
from k8slite.cluster.state.layout import find
from k8slite.cluster.trash import Keeper, Origin, Trash
from k8slite.lab.objects.client import ObjectClient
from k8slite.lab.worlds.processes import restored_files, restorer
from k8slite.testing import open_light
from tests.k8slite.lab.experiments.test_undo import directory_of
from tests.k8slite.lab.experiments.test_users_cluster import claim, manifest
from tests.k8slite.lab.experiments.test_users_data import apply_as, tracked


class Killed(BaseException):
    """After this, the process does nothing more, not even in a `finally` block."""


class Interrupted(BaseException):
    """Like Ctrl-C, this lets the process clean up."""


ENDINGS = {
    "kill": Killed(),
    "interrupt": Interrupted(),
    "full disk": OSError(errno.ENOSPC, "No space left on device"),
}


@contextlib.contextmanager
def ending_at(step, error):
    """Fail the file operation or the API write with this number. Yields whether that happened."""
    count = 0
    reached = []

    def tick():
        nonlocal count
        count += 1
        if count == step or (reached and isinstance(error, Killed)):
            reached.append(True)
            raise error

    def failing(function):
        return lambda *arguments: (tick(), function(*arguments))[1]

    def run_utility(*words):
        if words[0] == "cp" and count + 1 == step:  # it gets halfway
            real_run(*words)
            next(path for path in Path(words[-1]).rglob("*") if path.is_file()).write_text("")
        tick()
        if words[0] != "sync":  # which would flush the whole machine
            real_run(*words)

    real_run = trash_module.run_utility
    with pytest.MonkeyPatch.context() as patch:
        for module in (trash_module, restored_files, restorer):
            patch.setattr(module, "as_root", lambda work: work())
            patch.setattr(module, "run_utility", run_utility)
        for owner, name in (
            (trash_module, "exchange"),
            (trash_module, "write_file"),
            (Path, "rename"),
            (ObjectClient, "create"),
            (ObjectClient, "change_managers"),
        ):
            patch.setattr(owner, name, failing(getattr(owner, name)))
        try:
            yield reached
        except* (Killed, Interrupted):
            pass


def files_in(directory):
    paths = (path for path in directory.rglob("*") if path.is_file())
    return {str(path.relative_to(directory)): path.read_text() for path in paths}


class Model:
    """Knows the files of each claim and of each trash entry."""

    def __init__(self, cluster, capsys, rng):
        self.cluster = cluster
        self.capsys = capsys
        self.rng = rng
        self.trash = Trash(find(cluster.name))
        self.claims = {}
        self.entries = {}
        """By ID, the name of a claim and the files that it had."""
        self.precious = []
        """Each set of files that k8slite has taken off a volume."""
        self.seen = Counter()
        self.directories = {}

    def observe(self):
        volumes = {meta.name(v): v["spec"]["hostPath"]["path"] for v in self.cluster.list("pv")}
        self.directories = {
            meta.name(obj): Path(volumes[obj["spec"]["volumeName"]])
            for obj in self.cluster.list("pvc")
            if obj["spec"].get("volumeName") in volumes
        }
        return {name: files_in(directory) for name, directory in self.directories.items()}

    def check(self):
        assert self.observe() == self.claims
        entries, problems = self.trash.entries()
        assert problems == []
        kept = {entry.id: [files_in(v.files) for v in entry.volumes] for entry in entries}
        for entry_id, (_, files) in self.entries.items():
            assert kept[entry_id] == [files]
        for files in self.precious:
            assert any(files in volumes for volumes in kept.values())

    def new_files(self, directory):
        for name in self.rng.sample(["table", "wal/1", "wal/2"], 2):
            (directory / name).parent.mkdir(exist_ok=True)
            (directory / name).write_text(f"{self.rng.getrandbits(64):016x}")
        return files_in(directory)

    def write(self, name):
        self.claims[name] = self.new_files(self.directories[name])

    def recreate(self, name):
        if name in self.claims:
            self.cluster.delete(f"pvc/{name}")
            self.cluster.wait_for(f"pvc/{name}", deleted=True)
        self.cluster.apply(claim(name))
        directory_of(self.cluster, name)
        self.claims[name] = {}

    def fault(self, name):
        self.write(name)
        kind = self.rng.choice(["lose-disk", "corrupt"])
        keeper = Keeper(self.trash, kind)
        origin = Origin(self.directories[name], "default", name)
        with ending_at(0, None):
            (keeper.empty_volume if kind == "lose-disk" else keeper.copy_volume)(origin)
        self.entries[keeper.id] = name, self.claims[name]
        self.claims[name] = {} if kind == "lose-disk" else self.new_files(origin.directory)

    def cleanup(self, _):
        name = f"run{len(self.entries)}"
        with tracked(self.cluster, []) as run:
            apply_as(run, self.cluster, claim(name), manifest("cm", name))
            files = self.new_files(directory_of(self.cluster, name))
            assert run.clean() == ""
        self.entries[run.keeper.id] = name, files
        if self.rng.random() < 0.5:  # somebody else then uses the name
            self.recreate(name)

    def restore(self, _):
        entry_id = self.rng.choice(list(self.entries))
        flags = ["--replace"] * (self.rng.random() < 0.5)
        ending = self.rng.choice(list(ENDINGS))
        with ending_at(self.rng.randint(1, 10), ENDINGS[ending]) as reached:
            self.run(entry_id, flags)
        self.seen[ending] += bool(reached)
        self.accept(entry_id, flags)
        self.check()

        with ending_at(0, None):
            code, rows = self.run(entry_id, flags)
        self.accept(entry_id, flags)
        assert code == 0, rows
        assert list(self.trash.directory.glob(".staged*")) == []
        name, files = self.entries[entry_id]
        [row] = (row for row in rows if row["name"] == f"claim default/{name}")
        if row["result"] == "skipped":
            assert (flags, "earlier restore" in row["detail"]) == ([], True)
            return
        is_in_place = row["detail"].startswith("in place")
        where = name if is_in_place else row["detail"].split()[2].strip(",;").partition("/")[2]
        assert self.claims[where] == files
        self.seen["in place" if is_in_place else "as claim"] += 1

    def run(self, entry_id, flags):
        self.capsys.readouterr()
        words = ["trash", "restore", entry_id, "--name", self.cluster.name, "-o", "json"]
        code = main([*words, *flags])
        return code, json.loads(self.capsys.readouterr().out or "[]")

    def accept(self, entry_id, flags):
        """Let one claim get all of the entry's files. Its older files need --replace."""
        name, files = self.entries[entry_id]
        changed = {n: now for n, now in self.observe().items() if now != self.claims.get(n)}
        assert len(changed) <= 1
        for changed_name, now in changed.items():
            assert changed_name == name or changed_name.startswith(f"{name}-{entry_id}")
            assert now == files
            if before := self.claims.get(changed_name):
                assert flags == ["--replace"]
                self.precious.append(before)
                self.seen["replaced"] += 1
            self.claims[changed_name] = now


def explore(seed, steps, capsys):
    rng = random.Random(seed)
    with open_light() as cluster:
        cluster.apply(manifest("sc", "delete", provisioner="k8slite.io/local"))
        model = Model(cluster, capsys, rng)
        for name in ("a", "b"):
            model.recreate(name)
        model.check()
        others = ["write"] * 3 + ["fault"] * 2 + ["recreate"] + ["cleanup"] + ["restore"] * 9
        for action in ["fault", "cleanup", *rng.choices(others, k=steps)]:
            getattr(model, action)(rng.choice(list(model.claims)))
            model.check()
    return model.seen


@pytest.mark.long
@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(5))
def test_every_volume_has_its_old_files_or_all_of_the_entrys_after_each_step(seed, capsys):
    seen = explore(seed, 70, capsys)
    assert all(seen[case] for case in (*ENDINGS, "in place", "as claim", "replaced")), seen
    with capsys.disabled():
        print(dict(seen))
