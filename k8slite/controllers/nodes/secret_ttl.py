"""Sets the annotation with the time for which kubelets may cache Secrets and ConfigMaps, which
depends on the number of nodes (`ttl-controller` in kube-controller-manager).
"""

from __future__ import annotations

from typing import Final, NamedTuple

from k8slite.api import meta
from k8slite.api.kinds import NODES
from k8slite.api.meta import Obj, key, name
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Patch
from k8slite.controllers.context import Context
from k8slite.controllers.execute import carry_out

ANNOTATION: Final = "node.alpha.kubernetes.io/ttl"


class Step(NamedTuple):
    nodes_min: float
    nodes_max: float
    seconds: int


STEPS: Final = (
    Step(0, 100, 0),
    Step(90, 500, 15),
    Step(450, 1000, 30),
    Step(900, 2000, 60),
    Step(1800, float("inf"), 300),
)
"""The ranges overlap, so that small changes of the number of nodes have no effect."""


def next_step(step: int, nodes: int) -> int:
    """Return the step for this number of nodes, given the previous `step` (pure)."""
    while nodes > STEPS[step].nodes_max:
        step += 1
    while nodes < STEPS[step].nodes_min:
        step -= 1
    return step


async def run_secret_ttl_controller(context: Context) -> None:
    """Maintain the nodes' TTL annotation. A node gets a new value only when it next changes."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("ttl-controller")
    nodes = context.informer(NODES)
    step = 0

    def wanted() -> str:
        return str(STEPS[step].seconds)

    def on_node(old: Obj | None, new: Obj | None) -> None:
        nonlocal step
        if old is None or new is None:
            step = next_step(step, len(nodes))
        if new is not None and meta.annotations(new).get(ANNOTATION) != wanted():
            queue.add(key(new))

    async def reconcile(where: str) -> float | None:
        node = nodes.get(where)
        if node is not None and meta.annotations(node).get(ANNOTATION) != wanted():
            patch = {"metadata": {"annotations": {ANNOTATION: wanted()}}}
            await carry_out(context.api, recorder, [Patch(NODES, "", name(node), patch)])
        return None

    nodes.add_handler(on_node)
    await nodes.wait_synced()
    await context.run_workers("ttlcontroller", queue, reconcile, object_of=nodes.get)
