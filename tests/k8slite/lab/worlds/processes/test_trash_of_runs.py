"""A series of runs bounds its part of the trash, and never discards older data."""

import contextlib
import random
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from k8slite.cloud import disks
from k8slite.cluster.trash import Entry, Keeper, KeptVolume, Origin
from k8slite.lab.objects.volume_origins import empty_dirs_of
from k8slite.lab.worlds.processes import trash_of_runs
from k8slite.lab.worlds.processes.trash_of_runs import (
    RUNS_MAX,
    TrashOfRuns,
    reporting_trash,
    to_discard,
)
from tests.k8slite.cluster.test_trash import SECRET, trash, volume  # noqa: F401


@pytest.mark.parametrize("seed", range(30))
def test_only_the_oldest_entries_without_older_data_are_discarded(seed):
    rng = random.Random(seed)
    older = [Path(f"old-{number}") for number in range(4)]
    has_older_data = set(older)
    bytes_max = rng.choice([0, 30, 10**6])
    runs = []
    precious = []
    discarded = []
    for number in range(50):
        runs.append([])
        for index in range(rng.randrange(3)):
            sources = [rng.choice(older) if rng.random() < 0.1 else Path(f"new-{number}")]
            volumes = [KeptVolume(Origin(source, "", ""), Path()) for source in sources]
            entry = Entry(
                Path(f"{number}.{index}"), number, "", None, [], volumes, rng.randint(1, 9)
            )
            runs[-1].append(entry)
            if number == 0 or has_older_data.intersection(sources):
                precious.append(entry)
            has_older_data -= set(sources)
        latest = list(runs[-1])
        newly = to_discard(runs, older, bytes_max)
        discarded += newly
        runs = [[entry for entry in run if entry not in newly] for run in runs]

        assert not any(entry in discarded for entry in (*precious, *latest))
        others = [entry for run in runs for entry in run if entry not in precious]
        size = sum(entry.size_bytes for entry in others)
        assert size <= bytes_max or all(entry in latest for entry in others)
        assert all(entry.created > number - RUNS_MAX for entry in others)
        assert all(gone.created <= entry.created for gone in discarded for entry in others)
        if newly and newly[-1].created > number - RUNS_MAX:
            assert size + newly[-1].size_bytes > bytes_max
    assert discarded


def test_a_series_discards_only_its_own_entries_and_says_so(trash, monkeypatch):  # noqa: F811
    monkeypatch.setattr(trash_of_runs, "BYTES_MAX", 0)
    older = volume(trash, "pvc-older")
    wanted = []

    def fault(fault_id, origin):
        keeper = Keeper(trash, "corrupt", fault_id)
        keeper.copy_volume(origin)
        return keeper.id

    wanted.append(fault(2, older))
    series = TrashOfRuns.open(trash.layout, "local")
    newer = volume(trash, "pvc-newer")
    for number in range(4):
        cleanup = Keeper(trash, "cleanup")
        series.begin_run([number], cleanup)
        hit = fault(number, older if number else newer)
        wanted.append(fault(100 + number, newer))  # another client's
        cleanup.keep_objects([SECRET])
        wanted += {0: [hit, cleanup.id], 1: [hit], 2: [], 3: [hit, cleanup.id]}[number]
    series.report((notes := []).append)
    assert trash.ids() == sorted(wanted)
    [note] = notes
    assert "3 of their entries were discarded. To list it: k8slite trash list --name local" in note


def empty_dir(trash):  # noqa: F811
    metadata = {"namespace": "default", "name": "web", "uid": "1234"}
    spec = {"nodeName": "node-1", "volumes": [{"name": "cache", "emptyDir": {}}]}
    [origin] = empty_dirs_of({"metadata": metadata, "spec": spec}, trash.layout)
    origin.directory.mkdir(parents=True)
    (origin.directory / "file").write_text("rows")
    return origin


@pytest.mark.parametrize("make_volume", [volume, empty_dir])
def test_the_first_copy_of_each_kind_of_older_volume_is_kept(trash, monkeypatch, make_volume):  # noqa: F811
    monkeypatch.setattr(trash_of_runs, "BYTES_MAX", 0)
    older = make_volume(trash)
    series = TrashOfRuns.open(trash.layout, "local")
    series.begin_run([], None)  # the first run keeps all its entries, so it hits nothing
    copies = [Keeper(trash, "corrupt", number) for number in range(3)]
    for number, keeper in enumerate(copies):
        series.begin_run([number], None)
        keeper.copy_volume(older)
    series.report(lambda _: None)
    assert trash.ids() == sorted([copies[0].id, copies[-1].id])


def test_a_series_syncs_the_users_disks_before_a_run_can_cut_their_power(trash, monkeypatch):  # noqa: F811
    disk = Mock()
    found = {disks.home_of(trash.layout.volumes): [disk]}
    monkeypatch.setattr(disks, "disks_in", found.__getitem__)
    TrashOfRuns.open(trash.layout, "local")
    disk.sync.assert_called_once_with()


def test_an_interrupted_suite_names_only_the_new_entries(trash):  # noqa: F811
    Keeper(trash, "cleanup").keep_objects([SECRET])
    keeper = Keeper(trash, "lose-disk")
    notes = []
    with contextlib.suppress(KeyboardInterrupt), reporting_trash(trash.layout, "a", notes.append):
        keeper.empty_volume(volume(trash))
        raise KeyboardInterrupt
    [note] = notes
    assert f"claim default/pvc-a. To restore it: k8slite trash restore {keeper.id} --name a" in note


def test_a_temporary_cluster_has_no_trash(trash):  # noqa: F811
    trash.switch_off()
    assert TrashOfRuns.open(trash.layout, "local") is None


@pytest.mark.parametrize(("share", "count"), [(0.5, 3), (2.5, 4), (1000, 5)])
def test_a_series_keeps_at_most_a_tenth_of_the_free_space(trash, monkeypatch, share, count):  # noqa: F811
    Keeper(trash, "corrupt").copy_volume(origin := volume(trash))
    series = TrashOfRuns.open(trash.layout, "local")
    free = 10 * share * trash.entries()[0][0].size_bytes
    monkeypatch.setattr(trash_of_runs.shutil, "disk_usage", lambda _: SimpleNamespace(free=free))
    for number in range(4):
        series.begin_run([number], None)
        Keeper(trash, "corrupt", number).copy_volume(origin)
    series.report(lambda _: None)
    assert len(trash.ids()) == count
