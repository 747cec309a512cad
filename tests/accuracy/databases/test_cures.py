"""An engine may advise only settings whose price it states, and that a test has seen work."""

import itertools

import pytest

from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.broker import Broker
from k8slite.lab.engines.operators import OPERATORS
from k8slite.lab.kits.database.causes import DatabaseCause
from tests.accuracy.databases.cures import CURES

DATABASES = {name: engine for name, engine in ENGINES.items() if not isinstance(engine, Broker)}
VALUES = ("ON", "OFF", "on", "off", "yes", "no", "false", "majority", "0", "1", "", "unknown")
FOR_THE_APPLICATION = {"w", "defaultWriteConcern"}
"""MongoDB's fix for these changes how the application writes, and no server."""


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


def advised_by(engine):
    """The settings that it names for any cause, when all its settings but one have one value."""
    advised = set()
    asked = set(engine.prices)
    known = None
    while known != asked:
        known = set(asked)
        for usual, name, value in itertools.product(VALUES, ["", *known], VALUES):
            settings = Asked(dict.fromkeys(known, usual) | {name: value}, asked)
            advised.update(engine.syncing(settings))
            found = [engine.advice(cause, settings) for cause in DatabaseCause]
            found += engine.monitor.advice.values() if engine.monitor else ()
            advised.update(*(advice.settings for advice in found if advice))
    return advised - FOR_THE_APPLICATION


@pytest.mark.parametrize("engine", DATABASES.values(), ids=DATABASES)
def test_each_advised_setting_has_a_price_and_a_test_on_the_real_server(engine):
    applied = {name for cure in CURES if cure.engine == engine.name for name in cure.advised}
    assert advised_by(engine) == applied, "add a cure to cures.py"
    assert advised_by(engine) == engine.prices.keys()


def test_each_setting_that_an_operator_adds_has_a_test_on_the_real_server():
    along = (settings for operator in OPERATORS.values() for settings in operator.along.values())
    assert all(settings in [cure.along for cure in CURES] for settings in along)
