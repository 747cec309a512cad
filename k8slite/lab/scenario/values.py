"""Data types for a scenario and the cluster that it requests (pure)."""

from __future__ import annotations

from typing import Any, Final

import attrs

from k8slite.cluster.options.description import NODES, Description
from k8slite.cluster.settings.cluster_kind import asks_fast, with_one_kind
from k8slite.cluster.settings.node_settings import NodeSettings
from k8slite.grammar.fields import (
    BOOLEAN,
    POSITIVE_DURATION,
    TEXT,
    Invalid,
    integer,
    list_of,
    option,
    record,
)
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.control_plane.writes import Writes
from k8slite.lab.checkers.table import EXPECTATION
from k8slite.lab.checkers.windows import Expectation
from k8slite.lab.scenario.parameters import PARAMETERS
from k8slite.lab.scenario.steps import STEPS_MAX, Manifests, Run, Step, WaitUntil, size
from k8slite.lab.targets.apps import APP, App
from k8slite.lab.workloads.api import ApiLoad
from k8slite.lab.workloads.table import LOAD
from k8slite.lab.workloads.workload import Abilities, Workload

SEED: Final = integer(0, 2**63 - 1)


@attrs.frozen(kw_only=True)
class WantedCluster(Description):
    """The cluster that is made for the run, as in the `spec` of a cluster's description."""

    control_planes: int = option(integer(1, 9), "the number of control planes (default: 3)", 3)
    nodes: int | tuple[NodeSettings, ...] = option(
        NODES, "the number of nodes, or a list with the settings of each (default: 2)", 2
    )
    realistic: bool | None = attrs.field(
        default=None, eq=False, metadata=attrs.fields(Description).realistic.metadata
    )

    def __attrs_post_init__(self) -> None:
        """Make `fast` or `realistic` true if the file has chosen a kind, and the other None."""
        chosen = with_one_kind(self.options)
        is_fast = asks_fast(chosen)
        is_stated = self.fast is not None or self.realistic is not None
        object.__setattr__(self, "fast", is_fast or None)
        object.__setattr__(self, "realistic", (is_stated and not is_fast) or None)

    def of_kind(self, *, fast: bool | None) -> WantedCluster:
        """Return a copy that states its kind, or with None one that does not."""
        return attrs.evolve(self, fast=fast, realistic=None)

    @property
    def stated(self) -> dict[str, Any]:
        """The options that differ from those of a scenario that says nothing about its cluster."""
        unstated = WantedCluster().options
        return {name: value for name, value in self.options.items() if unstated.get(name) != value}

    @property
    def node_count(self) -> int:
        return self.nodes if isinstance(self.nodes, int) else len(self.nodes)


@attrs.frozen(kw_only=True)
class Scenario:
    """An experiment: a cluster, load on it, steps that break it, and what must hold."""

    name: str = "scenario"
    description: str = option(TEXT, "what the experiment shows, for the report", "")
    seed: int | None = option(SEED, "the seed for all random choices; --seed overrides it", None)
    parameters: tuple[tuple[str, str], ...] = option(
        PARAMETERS, "parameter names and defaults, used as $(params.NAME); --set overrides them", ()
    )
    """The name and value of each parameter that was set. The other fields already have them."""
    plugins: tuple[str, ...] = option(
        list_of(TEXT), "Python files with your own faults, workloads and checkers", ()
    )
    cluster: WantedCluster = option(
        record(WantedCluster),
        "with --name, the options that the cluster must have",
        WantedCluster(),
    )
    min_control_planes: int = option(
        integer(1, 9), "refuse to run on a cluster with fewer control planes (default: 1)", 1
    )
    setup: tuple[Manifests | Run | WaitUntil, ...] = option(
        None, "manifests, `run: COMMAND` or `wait: {until: ...}`; the steps wait for all", ()
    )
    apps: tuple[App, ...] = option(list_of(APP), "the applications under test", ())
    load: tuple[Workload, ...] | None = option(
        list_of(LOAD), "the load generators that run during the steps", None
    )
    background_load: bool = option(
        BOOLEAN, "add an `api` load if no load checks the control plane (default: true)", True
    )
    steps: tuple[Step, ...] = option(None, "faults, waits, manifests and commands", ())
    expect: tuple[Checker, ...] = option(
        list_of(EXPECTATION), "checks to run in addition to the default checks", ()
    )
    setup_timeout: float = option(
        POSITIVE_DURATION, "how long `setup` may take to get ready (default: 2m)", 120.0
    )
    recovery_timeout: float = option(
        POSITIVE_DURATION, "how long the cluster may take to be healthy again (default: 2m)", 120.0
    )
    crash_back_off: bool | None = option(
        BOOLEAN,
        "false restarts a container as soon as its fault ends (default: true, except in a search)",
        None,
    )
    checks_cluster: bool = True
    """False if only an application is under test: then no load or observer of the cluster runs."""
    is_hurried: bool = False
    """True if no wait outlasts `recovery_timeout`, for a run that only guides a search."""
    directory: str = attrs.field(default=".", eq=False)
    """Where its commands run: the directory of its file."""
    passwords: tuple[str, ...] = attrs.field(default=(), eq=False, repr=False)
    """The values of parameters such as `password`, which its journal hides wherever they stand."""
    extensions: tuple[type, ...] = attrs.field(default=(), eq=False)
    """The user's classes that the tables need for it: `with extended(scenario.extensions)`."""
    protected_uids: frozenset[str] | None = attrs.field(default=None, eq=False, repr=False)
    """The claims and pods whose data no fault may destroy. None if the user chose the faults."""
    ends_early: bool = False
    """True to end without a recovery once the run has failed with a known cause."""
    image_loads: tuple[Run, ...] = attrs.field(default=(), eq=False)
    """The commands of `--load-image`, which run before the `setup`."""

    def __attrs_post_init__(self) -> None:
        names = [load.name for load in self.load or ()]
        for index, name in enumerate(names):
            if name in names[:index]:
                raise Invalid(f"two loads are called {name!r}: give each a 'name'", "load", index)
        for index, app in enumerate(self.apps):
            if any(app.name == other.name for other in self.apps[:index]):
                raise Invalid(f"two applications are called {app.name!r}", "apps", index, "name")
        if size(self.steps) > STEPS_MAX:
            raise Invalid(f"with their repetitions, these are over {STEPS_MAX} steps", "steps")

    @property
    def loads(self) -> tuple[Workload, ...]:
        """The loads that run.

        What is always checked needs writes, so a light load on the API is added if none writes.
        `load: []` and `backgroundLoad: false` prevent that.
        """
        given = self.load or ()
        if self.load == () or not self.background_load or self._lists_writes:
            return given
        is_taken = any(load.name == "api" for load in given)
        # The CPU is better spent on an application, if one is under test.
        light = ApiLoad(name="background" if is_taken else "api")
        return (*given, attrs.evolve(light, rate=5.0) if self.apps else light)

    @property
    def _lists_writes(self) -> bool:
        return any(Writes() in load.checkers() for load in self.load or ())

    @property
    def spares_control_plane(self) -> bool:
        """Whether the control plane is meant to get no load, and so needs no close watching."""
        return not (self.background_load or self._lists_writes)

    @property
    def checkers(self) -> tuple[Checker, ...]:
        """The checkers listed in `expect`, followed by any that the loads add."""
        brought = [each for load in self.loads for each in load.checkers() if not each.always]
        return (*self.expect, *(each for each in brought if each not in self.expect))

    def check_loads(self, cluster: Abilities, remedy: str = "") -> None:
        """Raise Invalid for the first load that cannot run on such a cluster."""
        for index, load in enumerate(self.loads):
            if reason := load.why_not(cluster):
                raise Invalid(reason + remedy, "spec", "load", index)


def holds_under_any_faults(checker: Checker) -> bool:
    """Whether an entry of `expect` is about the end of a run, and not about times or windows."""
    is_about_end = not isinstance(checker, Expectation) or checker.window == "after"
    return is_about_end and not checker.timed and checker.kind != "outage"
