"""The values that a suite supplies: what it needs from a cluster, and what it discovered there."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple, Protocol

import attrs

from k8slite.lab.suites.shared.plans import SuiteTest
from k8slite.lab.suites.shared.rollback import Rollback
from k8slite.lab.world import World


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
