"""A restore starts the pods that it has killed without back-off, and says how they are."""

from types import SimpleNamespace

import pytest

from k8slite.cluster.state.layout import Layout
from k8slite.lab.worlds.processes import restorer

BACK_OFF = {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 20s"}}
NO_IMAGE = {"waiting": {"reason": "ErrImagePull", "message": "not found"}}


@pytest.mark.parametrize(
    ("phase", "state", "note"),
    [
        ("Running", {"running": {}}, "restarted the containers of db"),
        ("Running", NO_IMAGE, "db is not running yet: ErrImagePull: not found"),
        ("Failed", {"terminated": {}}, "db is not running: it has ended"),
    ],
)
async def test_the_note_tells_the_pods_state_after_its_back_off_was_reset(
    phase, state, note, tmp_path, monkeypatch, autojump_clock
):
    container = {"state": BACK_OFF}
    pod = {
        "metadata": {"namespace": "default", "name": "db", "uid": "1"},
        "spec": {"nodeName": "node-1"},
        "status": {"phase": phase, "containerStatuses": [container]},
    }

    async def request(path, message):
        if message == restorer.ForgetBackOff("1"):
            container["state"] = state

    async def list_pods(kind, namespace):
        return SimpleNamespace(items=[pod])

    monkeypatch.setattr(restorer.control, "request", request)
    monkeypatch.setattr(restorer._Restorer, "_has_processes", lambda self, pod: True)
    trash = SimpleNamespace(layout=Layout(tmp_path))
    made = restorer._Restorer(trash, None, SimpleNamespace(list=list_pods), print, False)
    assert restorer._describe_restart({"db": (await made._restart([pod]))["1"]}) == note
