"""The HTTP interface between the dashboard's page and its session."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import attrs

from k8slite.grammar.fields import Invalid
from k8slite.lab.faults import vocabulary
from k8slite.lab.faults.scripted import StandIn
from k8slite.lab.faults.values import Fault
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.verdict import Check
from k8slite.lab.runner.nemesis import Nemesis
from k8slite.lab.scenario.format import mapping_of
from k8slite.lab.scenario.passwords import documents_of, saved_text
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.tools.dashboard import access, menu
from k8slite.lab.tools.dashboard.document import dashboard_page
from k8slite.lab.tools.dashboard.feed import Feed
from k8slite.lab.tools.dashboard.recording import Episode, steps_of
from k8slite.lab.world import CannotInject, WorldError
from raftkv.base.http.server import Answer, Request

Query = Mapping[str, str]

HEADERS: Final = (
    "Cache-Control: no-store",
    "Content-Security-Policy: frame-ancestors 'none'",  # the rest of the policy is in the page
    "Cross-Origin-Resource-Policy: same-origin",
    "Referrer-Policy: no-referrer",
    "X-Content-Type-Options: nosniff",
)


def _json(value: Any) -> Answer:
    return Answer(body=json.dumps(value).encode(), content_type="application/json")


def _text(status: int, message: str) -> Answer:
    return Answer(status, f"{message}\n".encode(errors="replace"))


@attrs.frozen(kw_only=True)
class Routes:
    """Answers requests. All arguments are in the query, since the server reads no bodies."""

    token: str
    cluster: str
    named: str
    """The `--name` in the commands that the page shows; empty for the default cluster."""
    feed: Feed
    nemesis: Nemesis
    now: Callable[[], float]
    sampled_at: Callable[[], float] = float
    """When the cluster's latest status was asked for."""
    template: Scenario
    """What a saved scenario has besides its steps."""
    check: Callable[[], Awaitable[list[Check]]] | None = None
    """Judges the data of the template's applications."""
    passwords: Passwords = attrs.Factory(Passwords)
    """What to hide in a saved scenario, besides the template's own passwords."""
    _injecting: list[Fault] = attrs.field(factory=list, init=False)

    async def handle(self, request: Request) -> Answer:
        return attrs.evolve(await self._answer(request), headers=HEADERS)

    async def _answer(self, request: Request) -> Answer:
        if refused := access.refusal(request.headers, request.query.get("token", ""), self.token):
            return _text(*refused)
        routes: dict[str, tuple[str, Callable[[Query], Awaitable[Answer]]]] = {
            "/": ("GET", self._page),
            "/update": ("GET", self._update),
            "/offers": ("GET", self._offers),
            "/scenario": ("GET", self._scenario),
            "/inject": ("POST", self._inject),
            "/heal": ("POST", self._heal),
            "/check": ("POST", self._check),
        }
        if request.path not in routes:
            return _text(404, "There is no such page.")
        method, answer = routes[request.path]
        if request.method != method:
            return _text(405, f"Use {method}.")
        try:
            return await answer(request.query)
        except Invalid as error:
            return _text(400, str(error))
        except CannotInject as error:
            return _text(409, str(error))
        except WorldError as error:
            return _text(503, str(error))

    async def _page(self, query: Query) -> Answer:
        body = dashboard_page(self.cluster, self.template.apps).encode()
        return Answer(body=body, content_type="text/html; charset=utf-8")

    async def _update(self, query: Query) -> Answer:
        update = self.feed.update(query.get("position", ""), self.now())
        return _json({**update, "sampledAt": self.sampled_at()})

    async def _offers(self, query: Query) -> Answer:
        target, lasts, options = (query.get(key, "") for key in ("target", "for", "options"))
        try:
            return _json({"offers": menu.offers(target, lasts, options, self.named)})
        except Invalid as problem:  # the usual state of a field while someone types
            return _json({"offers": [], "problem": str(problem)})

    async def _inject(self, query: Query) -> Answer:
        try:
            step = json.loads(query.get("step", ""))
        except (ValueError, RecursionError):
            raise Invalid('`step` must be JSON, such as {"kill": "raft-leader"}') from None
        fault = vocabulary.parse_step(step)
        if self._is_repetition(fault, query.get("seen", "")):
            return _text(409, "This fault was just injected. To add another, click it again.")
        self._injecting.append(fault)
        try:
            begun = await self.nemesis.begin(fault)
        finally:
            self._injecting.remove(fault)
        command = vocabulary.command_of(begun.sent, self.named)
        return _json({"command": command, **begun.injection.to_json()})

    def _is_repetition(self, fault: Fault, seen: str) -> bool:
        """Whether the same fault is under way, and is newer than the id that the page has `seen`.

        A repeated `kill raft-leader` would wait for the next leader, and so cost the quorum.
        """
        last = int(seen) if seen.isdecimal() and len(seen) < 12 else 0
        unseen = (each for each in self.nemesis.active.values() if each.id > last)
        return fault in self._injecting or any(each.injection.fault == fault for each in unseen)

    async def _heal(self, query: Query) -> Answer:
        which = query.get("id", "")
        active = {str(number): each for number, each in self.nemesis.active.items()}
        if which != "all" and which not in active:
            return _text(404, "This fault has ended already.")
        chosen = list(active.values()) if which == "all" else [active[which]]
        await self.nemesis.heal(chosen)
        healed = [each.injection for each in chosen]
        words = ["k8slite chaos heal", which != "all" and f"--id {which}"]
        words.append(self.named and f"--name {self.named}")
        evidence = [each.evidence.text for each in healed if each.evidence.text]
        return _json({"command": " ".join(word for word in words if word), "evidence": evidence})

    async def _check(self, query: Query) -> Answer:
        await self.nemesis.heal(list(self.nemesis.active.values()))
        checks = await self.check() if self.check and self.template.apps else []
        if not checks:
            return _text(409, "No load checks data: see --scenario in `k8slite dashboard --help`.")
        return _json(self.feed.rounds.results)

    async def _scenario(self, query: Query) -> Answer:
        episodes = [
            Episode(each.injection.fault, each.start, each.injection.seconds, each.end)
            for each in self.nemesis.recorded.values()
            if not isinstance(each.injection.fault, StandIn)  # only another process has its code
        ]
        steps = steps_of(episodes, self.now())
        if not steps:
            return _text(409, "There is nothing to save yet: inject a fault first.")
        scenario = attrs.evolve(self.template, steps=steps)
        self.passwords.learn(*documents_of(scenario))
        text, messages = saved_text(mapping_of(scenario), self.passwords, "this file")
        text += "".join(f"# {message}\n" for message in messages)
        return Answer(body=text.encode(), content_type="application/yaml; charset=utf-8")
