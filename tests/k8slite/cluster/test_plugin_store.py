"""A cluster on a plugin's external store owns that store, and reports its outage."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest

from k8slite.apiserver.store.ownership import OWNER_KEY
from tests.examples.test_sqlite_store import SOURCE
from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_store_backends import install
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

EXTERNAL = """
from pathlib import Path

@asynccontextmanager
async def open_external(settings):
    directory = Path(settings.argument)
    async with open_sqlite(StoreSettings(directory=directory, host=settings.host)) as store:
        call = store._call

        async def call_unless_down(*arguments, **options):
            if (directory / "down").exists():
                raise NotApplied("connection refused by the database")
            return await call(*arguments, **options)

        store._call = call_unless_down
        yield store

EXTERNAL = StoreBackend(open=open_external, argument="DIRECTORY", is_external=True)
"""


@pytest.fixture
def database(tmp_path, monkeypatch):
    install(tmp_path / "site", "external", {"external": "external_store:EXTERNAL"})
    (tmp_path / "site/external_store.py").write_text(SOURCE + EXTERNAL)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"), prepend=":")
    (tmp_path / "database").mkdir()
    return tmp_path / "database"


def up(database):
    return "up", "--detach", "--api-only", "--store", f"external={database}"


def remove_claim(database):
    """Leave the store as release 1.8 did, with objects but without an owner."""
    with closing(sqlite3.connect(database / "objects.db")) as sql, sql:
        assert sql.execute("DELETE FROM history WHERE key = ?", (OWNER_KEY,)).rowcount == 1


def test_a_store_serves_one_cluster_until_that_cluster_deletes_its_objects(tmp_path, database):
    home = tmp_path / "home"
    with cluster(home, "first") as first, cluster(home, "second") as second:
        first.must(*up(database))
        first.write("kept")
        first.must("stop")
        code, output = second.run(*up(database))
        assert code == 1
        assert "the store 'external' holds the objects of another cluster, 'first'" in output

        remove_claim(database)
        code, output = second.run(*up(database))
        assert code == 1
        assert "holds the objects of another cluster." in output
        first.must("start")
        assert first.has("kept")

        assert "still in the external store" not in first.must("down", "--delete-store-data")
        second.must(*up(database))
        assert not second.has("kept")


def test_an_outage_is_reported_with_the_error_of_the_plugin(tmp_path, database):
    with cluster(tmp_path / "home", "lite") as made:
        made.must(*up(database), "--fast")
        (database / "down").touch()
        eventually(lambda: made.row("apiserver-1")["status"]["reason"])
        reason = made.row("apiserver-1")["status"]["reason"]
        assert reason.startswith("connection refused by the database (for ")
        output = " ".join(made.run("status")[1].split())
        assert "the store 'external' is down (connection refused by the database)" in output
        assert "majority" not in output

        (database / "down").unlink()
        eventually(lambda: made.run("status")[0] == 0)
        made.write("again")
