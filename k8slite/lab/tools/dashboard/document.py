"""The page of the dashboard: the viewer's sections, and the controls."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from k8slite.lab.report import views
from k8slite.lab.targets.apps import SELECTIONS, App
from raftkv.base.page import Html, command, page, tag

DURATIONS: Final = {"5s": "5s", "15s": "15s", "1m": "1m", "5m": "5m", "inf": "until healed"}
ROLES: Final = (
    "raft-leader", "raft-follower", "raft-majority", "scheduler-leader",
    "controller-manager-leader", "control-plane-leader", "apiserver-any", "node-any",
)  # fmt: skip


def dashboard_page(cluster: str, apps: Sequence[App] = ()) -> str:
    styles = ("report/assets/viewer.css", "tools/dashboard/assets/dashboard.css")
    return page(
        f"{cluster}: k8slite dashboard",
        _controls(cluster, apps),
        [views.timeline("Follow"), views.cluster()][:: 1 if apps else -1],
        views.failovers(),
        views.events(),
        style="\n".join(map(views.asset, styles)),
        script=views.script("tools/dashboard/assets/dashboard.js"),
        connects=True,
    )


def _controls(cluster: str, apps: Sequence[App]) -> Html:
    roles = [
        *(f"{which}:{app.name}" for app in apps if app.leader for which in SELECTIONS[1:]),
        *(f"app:{app.name}" for app in apps),
        *ROLES,
    ]
    tools = tag(
        "div",
        tag("button", "Check the data", id="check", hidden=not apps),
        tag("button", "Heal all", id="heal-all", disabled=True),
        tag("button", "Save as scenario", id="save", disabled=True),
        class_="tools",
    )
    heading = tag("div", tag("h1", cluster), tag("p", id="health"), tools, class_="heading")
    target = tag("input", id="target", value=roles[0], list="roles", spellcheck="false")
    lasts = tag("select", (tag("option", text, value=v) for v, text in DURATIONS.items()), id="for")
    options = tag("input", id="options", placeholder="by: 200ms", spellcheck="false")
    fields = tag(
        "div",
        tag("label", "Target", target),
        tag("datalist", (tag("option", value=role) for role in roles), id="roles"),
        tag("label", "for", lasts),
        tag("label", "with", options),
        tag("div", id="offers", role="group", aria_label="Faults"),
        class_="fields",
    )
    hint = "Click a component, link, node or pod to select it as the target. Then click a fault."
    answer = tag("div", command(""), tag("p", hint, id="answer", role="status"), id="done")
    findings = tag("p", id="findings", role="alert")
    return tag("section", heading, fields, answer, findings, class_="card", id="controls")
