"""A load expects errors from the moment that a fault is requested."""

import pytest
import trio

from k8slite.lab.journal import Note
from raftkv.base.nursery import open_background
from tests.k8slite.lab.kits.history.applications import LOAD, App, Application, open_loads


@pytest.mark.parametrize("kind", ["set", "lock"])
async def test_stray_output_does_not_end_the_run_before_the_fault_is_recorded(kind, autojump_clock):
    async def answer(app, client, op):
        return "connection lost" if app.is_faulty else None

    app, load = Application(answer), LOAD.read({kind: {"client": {"run": "x"}}})
    apps = [App(name="db", pods="default/app=db")]
    async with (
        open_background() as app.nursery,
        open_loads([load], app, app.journal, 0, ".", apps) as loads,
    ):
        await loads.before_fault()
        app.is_faulty = True
        await trio.sleep(5)
    assert any("is replaced" in note.text for note in app.of(Note))
