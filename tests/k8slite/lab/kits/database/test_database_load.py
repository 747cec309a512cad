"""`database` is a load of its own, for which `set: {direct: true}` also stands."""

import pytest

from k8slite.lab.journal import LoadStarted
from k8slite.lab.kits.database.load import DatabaseLoad
from k8slite.lab.kits.history.loads.sets import SetLoad
from k8slite.lab.workloads.table import LOAD

OPTIONS = {"client": "redis", "maxLoss": "bounded", "failover": "Sentinel"}


@pytest.mark.parametrize("entry", [{"database": OPTIONS}, {"set": {**OPTIONS, "direct": True}}])
def test_both_spellings_give_a_database_load_that_keeps_its_name_and_spelling(entry):
    load = LOAD.read(entry)
    assert isinstance(load, DatabaseLoad)
    assert ([load.name], LOAD.write(load)) == (list(entry), entry)
    started = load.started(LoadStarted(0.0, load.name, load.kind))
    assert started.checker == "databaseHistory"
    assert started.options == {"maxLoss": "bounded", "failover": "Sentinel"}


@pytest.mark.parametrize("direct", [{}, {"direct": False}])
def test_a_set_without_direct_is_no_database_load(direct):
    load = LOAD.read({"set": {"client": "redis", "cleanUp": True, **direct}})
    assert (type(load), load.clean_up) == (SetLoad, True)


def test_only_a_database_load_requires_the_setup_of_a_users_client():
    assert LOAD.read({"database": {"client": {"run": "x"}}}).needs_setup
    assert not LOAD.read({"set": {"client": {"run": "x"}}}).needs_setup
