"""The user's applications in a scenario: which pods they are, and how to find the leader. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.api.selectors import parse_labels
from k8slite.grammar.fields import (
    BOOLEAN,
    NAME,
    POSITIVE_DURATION,
    TEXT,
    Invalid,
    Type,
    at,
    choice,
    list_of,
    matching,
    option,
    record,
    unknown,
)
from k8slite.lab.base.command_field import COMMAND, ENVIRONMENT, Command
from k8slite.lab.engines import ENGINES
from k8slite.lab.targets.pods import PodInfo, Pods, parse_pods
from k8slite.lab.targets.tasks import Task

RESERVED: Final = ("raft", "scheduler", "controller-manager")
"""The names of the cluster's own leaders in `failover`."""
SELECTIONS: Final = ("app", "leader", "follower", "followers")
OF_LEADER: Final = (*SELECTIONS[1:], "leader-node")
"""The selections that need a rule for finding the leader."""
OTHER_SELECTIONS: Final = (
    "any",
    "minority",
    "majority",
    "hit",
    "node-of",
    "zone-of",
    "leader-node",
)
"""A minority includes the leader, and a majority leaves it out. `hit` names a step instead of an
application, and stands for the pods that it has hit. The last three stand for nodes."""
RANKED: Final = "ranked"
"""The selection of all pods of an application: the leader first, and the others shuffled."""
_WAYS: Final = ("exec", "label", "lease", "http", "database", "client")
_ENGINES: Final = tuple(
    name for engine in ENGINES.values() for name, asks in engine.clients.items() if not asks
)
"""The built-in clients that connect to a member itself, and so need no arguments."""
_PORT_AND_PATH: Final = matching(r"[0-9]{1,5}(/[!-~]*)?", "a port and a path, such as 8008/primary")
_LEASE: Final = matching(r"([-a-z0-9]+/)?[-.a-z0-9]+", "NAME or NAMESPACE/NAME of a Lease")


@attrs.frozen(kw_only=True)
class LeaderRule:
    """How to tell whether a pod leads: by one of exec, label, lease, http, database and client."""

    exec: Command = option(COMMAND, "a command that exits with 0 in a pod that leads", "")
    container: str = option(TEXT, "where the command runs (default: the first container)", "")
    label: str = option(TEXT, "a label selector, such as role=primary", "")
    lease: str = option(_LEASE, "a Lease that the leader holds and renews", "")
    http: str = option(_PORT_AND_PATH, "PORT/PATH, where a pod that leads answers 2xx", "")
    contains: str = option(TEXT, "text that the output or the body must have as well", "")
    every: float = option(POSITIVE_DURATION, "how often each pod is asked (default: 500ms)", 0.5)
    logs: str = option(TEXT, "a regular expression for log lines that show the leader's work", "")
    busy: bool = option(BOOLEAN, "whether the leader always has work, so that idling fails", False)
    database: str = option(choice(*_ENGINES), "ask this database server for its role", "")
    client: bool = option(BOOLEAN, "ask the client of the application's first load", False)
    env: tuple[tuple[str, str], ...] = option(
        ENVIRONMENT, "for database: the built-in client's settings, such as its login", ()
    )

    def __attrs_post_init__(self) -> None:
        if sum(bool(getattr(self, way)) for way in _WAYS) != 1:
            raise Invalid(f"give exactly one of {', '.join(_WAYS)}")
        if self.container and not self.exec:
            raise Invalid("applies only to exec", "container")
        if self.env and not self.database:
            raise Invalid("applies only to database", "env")
        if self.contains and not (self.exec or self.http):
            raise Invalid("applies only to exec and http", "contains")
        with at("label"):
            parse_labels(self.label)
        try:
            re.compile(self.logs)
        except re.error as error:
            raise Invalid(f"is not a regular expression: {error}", "logs") from None

    @property
    def watches_work(self) -> bool:
        """Whether the pods' work is checked. The other rules ask the pods themselves."""
        return bool(self.lease or self.logs or self.busy)


def _read_pods(value: Any) -> str:
    text: str = TEXT.read(value).removeprefix("pods:")
    pods = parse_pods(f"pods:{text}")
    if not pods.follows or not pods.namespaces:
        raise Invalid("must be NAMESPACE/SELECTOR, such as default/app=redis")
    return text


@attrs.frozen(kw_only=True)
class App:
    """An application under test."""

    name: str = option(NAME, "its name in loads, in targets such as leader:NAME, and in the report")
    pods: str = option(Type(_read_pods, TEXT.schema), "its pods, such as default/app=redis")
    leader: LeaderRule | None = option(record(LeaderRule), "how to tell which pod leads", None)
    maintenance: tuple[Task, ...] = option(
        list_of(record(Task)), "what its operators do to it, such as an upgrade", ()
    )

    def __attrs_post_init__(self) -> None:
        if self.name in RESERVED:
            raise Invalid(f"{self.name!r} is a part of the cluster: choose another name", "name")
        for index, task in enumerate(self.maintenance):
            if self.task(task.name) is not task:
                raise Invalid(f"two tasks are called {task.name!r}", "maintenance", index, "name")

    def task(self, name: str) -> Task | None:
        """The task of maintenance that the scenario declares under this name."""
        return next((each for each in self.maintenance if each.name == name), None)

    @property
    def selection(self) -> Pods:
        """A target that selects the application's pods."""
        return parse_pods(f"pods:{self.pods}")

    @property
    def namespace(self) -> str:
        return self.selection.namespaces[0]

    @property
    def lease(self) -> str:
        """The Lease of its leader rule as NAMESPACE/NAME, or "" if it has another rule."""
        name = self.leader.lease if self.leader else ""
        return name if "/" in name or not name else f"{self.namespace}/{name}"

    def among(self, pods: Iterable[PodInfo]) -> list[PodInfo]:
        """Select the application's pods that have not terminated, sorted by name."""
        selection = self.selection
        own = (pod for pod in pods if selection.matches(pod) and not pod.has_ended)
        return sorted(own, key=lambda pod: (len(pod.name), pod.name))


APP: Final = record(App)


@attrs.frozen(kw_only=True)
class AppPods(Pods):
    """A target such as `leader:redis`. The runner replaces it with pods when its step begins."""

    which: str
    """One of SELECTIONS and OTHER_SELECTIONS."""
    app: str
    seed: int = 0
    """Decides the order of RANKED."""

    def matches(self, pod: PodInfo) -> bool:
        """Match no pod, because a cluster cannot resolve application names."""
        return False

    def written(self) -> str:
        return f"{self.which}:{self.app}"


def require_app(
    apps: Mapping[str, App],
    name: str,
    *,
    needs_leader: bool,
    others: Sequence[str] = (),
    what: str = "application",
) -> None:
    """Raise Invalid unless a scenario declares this application. `others` are also suggested."""
    if name not in apps:
        hint = "" if apps else " An application is declared in `apps`."
        raise Invalid(unknown(what, name, [*others, *apps]) + hint)
    if needs_leader and not apps[name].leader:
        raise Invalid(f"`apps` does not say how to find the leader of {name}: add `leader`")
