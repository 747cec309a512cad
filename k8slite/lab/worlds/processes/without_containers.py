"""Decides what a scenario may do on a machine that cannot run containers.

The control plane needs none. Our own pods become plain processes, and the user's are refused.
"""

from __future__ import annotations

import contextlib
from typing import Final

import attrs
import trio

from k8slite.api.kinds import PODS
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.host.capabilities import why_no_pods
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import find
from k8slite.grammar.fields import Invalid
from k8slite.lab.scenario.origin import deploys_pods, is_shipped_only
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.world import World

POLL_SECONDS: Final = 0.5


def with_own_pods(scenario: Scenario, spec: ClusterSpec) -> ClusterSpec:
    """Give a temporary cluster without containers the process runtime, if all its pods are ours."""
    is_lacking = spec.runtime == "none" and scenario.cluster.runtime != "none"
    if is_lacking and deploys_pods(scenario) and is_shipped_only(scenario):
        return attrs.evolve(spec, runtime="process")
    return spec


def refusal(
    spec: ClusterSpec, process_option: str = "--set runtime=process --allow-egress"
) -> Invalid:
    """The error for a test that needs pods, in a cluster with the runtime none."""
    reason = why_no_pods(find(spec.name).root, process_option)
    return Invalid(f"this test needs pods, but {reason}", "spec", "cluster")


async def refuse_first_pod(world: World, spec: ClusterSpec) -> None:
    """Raise Invalid as soon as a command has created a pod, which could only wait forever."""
    async with world.open_api() as client:
        while True:
            with contextlib.suppress(*REQUEST_ERRORS):
                if not all(map(why_no_target, (await client.list(PODS)).items)):
                    raise refusal(spec)
            await trio.sleep(POLL_SECONDS)
