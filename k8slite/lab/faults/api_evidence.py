"""Turns an API server's report on an API fault into the fault's evidence. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from k8slite.lab.faults.injection import Evidence

PATH: Final = "/k8slite/faults"
NOT_FIRED: Final = Evidence(False, "no request fired it", {"fired": 0, "hits": 0})


def evidence_of(state: Mapping[str, Any]) -> Evidence:
    """Convert the fault state that an API server reports into `Evidence`."""
    if not state["fired"]:
        return NOT_FIRED
    hits = state["hits"]
    fired = f"fired at {state['trigger']}; " if state["trigger"] else ""
    what = "request or watch" if hits == 1 else "requests or watches"
    return Evidence(hits > 0, f"{fired}hit {hits or 'no'} {what}", {"fired": 1, "hits": hits})
