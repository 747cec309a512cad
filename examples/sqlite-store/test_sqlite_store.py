"""Runs k8slite's store tests on the SQLite store: pytest examples/sqlite-store"""

from sqlite_store import SQLITE

from k8slite.stores import StoreSuite


class TestSqlite(StoreSuite):
    backend = SQLITE
