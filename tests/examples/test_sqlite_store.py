"""The SQLite store passes the shipped suite and runs a cluster, and the suite finds bugs in it."""

from __future__ import annotations

import shutil
import tomllib
import types
from pathlib import Path

import attrs
import pytest

from k8slite.stores import StoreSuite
from k8slite.testing import store_checks as checks
from tests.k8slite.cluster.real import cluster

EXAMPLE = Path(__file__).parents[2] / "examples/sqlite-store"
SOURCE = (EXAMPLE / "sqlite_store.py").read_text()


def backend_of(source):
    module = types.ModuleType("sqlite_store")
    exec(source, vars(module))
    return module.SQLITE


def suite_with(right, wrong):
    assert SOURCE.count(right) == 1
    suite = StoreSuite()
    suite.backend = backend_of(SOURCE.replace(right, wrong))
    return suite


class TestSqlite(StoreSuite):
    backend = backend_of(SOURCE)

    def test_a_shared_store_shows_other_clients_commits(self, store_settings):
        """If the example claimed to be shared, its watches would miss the commits of others."""
        suite = StoreSuite()
        suite.backend = attrs.evolve(self.backend, is_shared=True)
        suite.seconds_max = 0.5
        with pytest.raises(pytest.fail.Exception, match="did not answer"):
            suite.test_a_shared_store_shows_other_clients_commits(store_settings)

    @pytest.mark.parametrize(
        ("right", "wrong", "check"),
        [
            (
                "*checked, *given",
                "*checked,",
                checks.a_commit_may_depend_on_keys_that_it_does_not_write,
            ),
            (
                "value IS NOT NULL ORDER",
                "length(value) ORDER",
                checks.keys_and_values_are_arbitrary_bytes,
            ),
            ("revision or newest", "newest", checks.pages_show_the_keys_of_one_revision),
            (
                "WHERE revision >= ?",
                "WHERE revision > ?",
                checks.a_watch_reports_past_and_new_changes,
            ),
            ("start < compacted", "False", checks.compacted_history_is_an_error),
            (" AND revision <= :at", "", checks.compaction_keeps_current_values_and_later_history),
        ],
    )
    def test_the_suite_fails_a_store_with_a_bug(self, store_settings, right, wrong, check):
        suite = suite_with(right, wrong)
        with pytest.raises((AssertionError, pytest.fail.Exception)) as caught:
            suite.test_rule(check, store_settings)
        assert "did not answer" not in str(caught.value)

    def test_the_suite_fails_a_store_that_only_claims_to_be_durable(self, store_settings):
        suite = suite_with("sqlite3.connect(path,", 'sqlite3.connect(":memory:",')
        with pytest.raises(AssertionError, match=r"the reopened store holds \[\]"):
            suite.test_a_durable_store_keeps_its_commits(store_settings)


def install(site):
    points = tomllib.loads((EXAMPLE / "pyproject.toml").read_text())["project"]["entry-points"]
    info = site / "k8slite_sqlite_store-0.1.0.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text("Name: k8slite-sqlite-store\nVersion: 0.1.0\n")
    target = points["k8slite.stores"]["sqlite"]
    (info / "entry_points.txt").write_text(f"[k8slite.stores]\nsqlite = {target}\n")
    shutil.copy(EXAMPLE / "sqlite_store.py", site)


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.machine
@pytest.mark.slow
def test_objects_survive_when_all_processes_are_killed(tmp_path, monkeypatch):
    install(tmp_path / "site")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"), prepend=":")
    with cluster(tmp_path / "home", "lite") as made:
        made.must("up", "--detach", "--api-only", "--store", "sqlite")
        made.write("kept")
        made.kill_all()
        made.must("start")
        assert made.has("kept")
        assert (made.layout.data("store") / "objects.db").exists()
