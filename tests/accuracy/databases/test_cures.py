"""An engine may advise only settings whose price it states, and that a test has seen work."""

import itertools
import re

import pytest

from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.broker import Broker
from k8slite.lab.engines.interface import Advice
from k8slite.lab.engines.operators import OPERATORS
from k8slite.lab.kits.database.causes import DatabaseCause
from tests.accuracy.databases.cures import CURES

DATABASES = {name: engine for name, engine in ENGINES.items() if not isinstance(engine, Broker)}
VALUES = ("ON", "OFF", "on", "off", "yes", "no", "false", "majority", "0", "1", "", "unknown")
FOR_THE_APPLICATION = {"w", "defaultWriteConcern"}
"""MongoDB's fix for these changes how the application writes, and no server."""
COMMANDS = {
    "redis": {"CLIENT", "CONFIG", "WAIT", "redis-cli", "master", "connected"},
    "postgresql": {"pg_rewind"},
    "mysql": {"STOP", "START"},
    "mongodb": {"w", "rs.initiate"},
    "etcd": {"etcdctl"},
}
"""The first words of what fixes quote for the user's own scripts and application."""
TESTED_ELSEWHERE = {
    "synchronous_mode",  # the case postgresql-partition-safe
    "--initial-cluster-state",  # the printed runbook that replaces a member
    "rpl_semi_sync_master_timeout",  # only a price names it, and no fix changes it
}


class Asked(dict):
    """Settings that note each name that an engine asks for."""

    def __init__(self, settings, names):
        super().__init__(settings)
        self.names = names

    def get(self, name, default=None):
        self.names.add(name)
        return super().get(name, default)

    def __contains__(self, name):
        self.names.add(name)
        return super().__contains__(name)


def advice_of(engine):
    """Yield its advice for each cause, when all its settings but one have one value."""
    yield from engine.monitor.advice.values() if engine.monitor else ()
    yield from (Advice(refusal.fix) for refusal in engine.refusals)
    yield from map(Advice, engine.prices.values())
    asked = set(engine.prices)
    known = None
    while known != asked:
        known = set(asked)
        for usual, name, value in itertools.product(VALUES, ["", *known], VALUES):
            settings = Asked(dict.fromkeys(known, usual) | {name: value}, asked)
            yield Advice(settings=engine.syncing(settings))
            found = (engine.advice(cause, settings, "timeout") for cause in DatabaseCause)
            yield from filter(None, found)


def quoted_in(texts):
    """The first word of each piece of code in these sentences."""
    return {word for text in set(texts) for word in re.findall(r"`([\w.-]+)[^`]*`", text)}


def applied_by(cures):
    return {name for cure in cures for name in cure.advised}


@pytest.mark.parametrize("engine", DATABASES.values(), ids=DATABASES)
def test_each_advised_setting_has_a_price_and_a_test_on_the_real_server(engine):
    found = list(advice_of(engine))
    advised = {name for advice in found for name in advice.settings} - FOR_THE_APPLICATION
    assert advised == engine.prices.keys()
    named = quoted_in(text for advice in found for text in (advice.text, advice.remark))
    named -= COMMANDS[engine.name] | TESTED_ELSEWHERE
    cures = [cure for cure in CURES if cure.engine == engine.name]
    assert advised | named == applied_by(cures), "add a cure to cures.py"


@pytest.mark.parametrize("operator", OPERATORS.values(), ids=OPERATORS)
def test_an_operators_repair_names_no_server_setting_without_a_test(operator):
    texts = (text for repair in operator.repairs.values() for text in (repair.text, repair.if_set))
    paths = (path for own in operator.configs for each in own.fields.values() for path in each)
    switches = {path.rpartition(".")[2] for path in paths}
    named = {name for name in quoted_in(texts) if not name.startswith("spec.")}
    assert named - switches - {"redis-cli", "shutdown.sh"} <= applied_by(CURES)


def test_each_setting_that_an_operator_adds_has_a_test_on_the_real_server():
    along = (settings for operator in OPERATORS.values() for settings in operator.along.values())
    assert all(settings in [cure.along for cure in CURES] for settings in along)
