"""The values that a suite supplies: its flags, its needs, its discovery and its planned tests."""

from __future__ import annotations

import math
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

import attrs

from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.scenario.files import scenario_in
from k8slite.lab.scenario.format import API_VERSION, KIND
from k8slite.lab.scenario.steps import Inject, Maintenance, WaitUntil, planned_seconds
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.suites.shared.images import ImageArchive
from k8slite.lab.suites.shared.rollback import Rollback
from k8slite.lab.world import World

ROLLOUT: Final = "rollout"
"""The kind of test that changes a pod template, which is undone in a user's cluster."""
OPEN_STEP_SECONDS: Final = 15.0
"""A guess at a step that waits for the software, such as a failover or a rolling update."""


@attrs.frozen
class SuiteTest:
    """A test with the `spec` of its scenario, or with the reason why it does not apply."""

    name: str
    kind: str
    spec: Mapping[str, Any] = attrs.field(factory=dict)
    skipped: str = ""
    caveats: Sequence[str] = ()
    """What a PASS would not show."""
    propagation_delay: float = 0.0
    needs_ha: bool = False
    """Whether it needs all the control planes that the flags ask for. The other tests get one."""
    may_end_early: bool = False
    """Whether the rest of the test is needed only for a pass, once a fault has made it fail."""

    @property
    def estimated_seconds(self) -> float:
        """Roughly how long it takes. This only decides which test starts first."""
        steps = scenario_of(self.name, self.spec).steps
        faults = (step.fault.seconds or 0.0 for step in steps if isinstance(step, Inject))
        longest_fault = max(filter(math.isfinite, faults), default=0.0)
        open_steps = sum(isinstance(step, WaitUntil | Maintenance) for step in steps)
        return planned_seconds(steps) + longest_fault + open_steps * OPEN_STEP_SECONDS


def document_of(name: str, spec: Mapping[str, Any]) -> dict[str, Any]:
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": spec}


def scenario_of(name: str, spec: Mapping[str, Any]) -> Scenario:
    return scenario_in(Path(), document_of(name, spec))


@attrs.frozen(kw_only=True, slots=False)
class SuiteFlags:
    """The shared flags of a suite's command."""

    kinds: Sequence[str]
    name: str = ""
    """A running cluster. Otherwise `commands` and `files` set up a temporary `cluster`."""
    cluster: Mapping[str, Any] = attrs.field(factory=dict)
    commands: Sequence[str] = ()
    files: Sequence[str] = ()
    namespace: str = ""
    is_recursive: bool = False
    may_add_nodes: bool = False
    setup_timeout: float | None = None
    is_dry_run: bool = False
    report: Path | None = None
    save: Path | None = None
    as_json: bool = False
    words: Sequence[str] = ()
    """The command that repeats the suite, without --only."""
    archives: Sequence[ImageArchive] = ()
    jobs: int | None = None
    is_verbose: bool = False
    allows_data_loss: bool = False
    fixes: Path | None = None
    """A kustomize component to apply to the objects of `files` and `commands`."""

    def command(self, kinds: Sequence[str], passwords: Passwords, more: Sequence[str] = ()) -> str:
        """Return the command that repeats these kinds of test, with `more` words."""
        words = [*self.words, *(["--fixes", str(self.fixes)] if self.fixes else []), *more]
        line = shlex.join([*map(passwords.hide_in_message, words), "--only", ",".join(kinds)])
        # Only the whole line shows which word follows --password.
        return passwords.hide_in_message(line)


@attrs.frozen(kw_only=True)
class Needs:
    """What a suite's tests need from the manifests and the cluster. Known before one starts."""

    services: Sequence[str] = ()
    """The Services that must exist. The first one gets the load, and may have a `:PORT`."""
    proxy: str = ""
    """The Service through which the load goes, as NAMESPACE/NAME:PORT, if there is one."""
    loads: Sequence[Any] = ()
    """The loads that the cluster must support, as in a scenario."""
    command_flag: str = ""
    """The flag whose commands the tests run. Their objects must not stay in a user's cluster."""
    audits_pods: bool = False
    """Whether the checks need to know which pod made each API request."""
    awaits_pods: bool = True
    """Whether the deployment ends only when all pods are ready."""
    operator_seconds: float = 0.0
    """The extra time for the setup if the manifests have custom resources."""
    disks: bool = False
    """Whether some tests want the volumes on virtual disks, if the machine allows that."""


class Subject(Protocol):
    """The software under test in a running cluster."""

    rollback: Rollback

    async def wait_until_serving(self, world: World) -> None:
        """Wait until a test can begin. Raises NotReady, and Invalid for a wrong flag."""
        ...

    async def reset(self, failed: SuiteTest, world: World) -> None:
        """Keep a failed test from affecting the next. Raises NotReady and REQUEST_ERRORS."""
        ...


class Discovery(NamedTuple):
    """The software that a suite found in a cluster, and the tests that it planned for it."""

    subject: Subject
    tests: Sequence[SuiteTest]
