"""Which member of a Galera cluster the MySQL client reports as the primary."""

import runpy
from importlib.util import find_spec

import pymysql
import pytest

CLIENT = find_spec("k8slite.lab.workloads.clients.mysql_client")
UUIDS = {"db-1": "1a", "db-2": "5b", "db-0": "9c"}
"""Galera numbers its members in the order of their random UUIDs, whatever their names are."""


class Member:
    """A connection to one member, which is also its cursor."""

    description = None

    def __init__(self, name, has_table):
        self._tables = {
            "VARIABLES": {"read_only": "OFF", "wsrep_on": "ON", "hostname": name},
            "GLOBAL STATUS": {
                "wsrep_ready": "ON",
                "wsrep_gcomm_uuid": UUIDS[name],
                "wsrep_local_index": str(list(UUIDS).index(name)),
            },
            "SLAVES STATUS": {},
            "DATABASES": {},
        }
        if has_table:
            self._tables["wsrep_cluster_members"] = UUIDS

    def cursor(self):
        return self

    def execute(self, query):
        for words, table in self._tables.items():
            if words in query:
                self._rows = iter(table.items())
                return
        raise pymysql.ProgrammingError(1146, "no such table")

    def __iter__(self):
        return self._rows

    def fetchall(self):
        return list(self._rows)

    def fetchone(self):
        return next(self._rows, None)


@pytest.mark.parametrize(("has_table", "primary"), [(True, "db-0"), (False, "db-1")])
def test_one_member_is_the_primary_and_the_first_name_is_preferred(monkeypatch, has_table, primary):
    for variable in ("POD_IP", "POD_IPS", "LOAD", "WORKLOAD"):
        monkeypatch.setenv(f"K8SLITE_{variable}", "unused")
    status_of = runpy.run_path(CLIENT.origin)["status_of"]
    roles = {name: status_of(Member(name, has_table))["role"] for name in UUIDS}
    assert [name for name in UUIDS if roles[name] == "primary"] == [primary]
