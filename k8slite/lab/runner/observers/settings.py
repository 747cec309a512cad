"""Records the fields of workloads, Services, budgets and autoscalers that a fix may change.

Only listed fields are recorded, so no environment, command or header can reach a patch.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable
from typing import Any, Final

import trio

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.fixes import Target
from k8slite.lab.journal.service_records import ObjectSettings
from k8slite.lab.objects.startup import list_all
from k8slite.lab.targets.system_pods import why_no_target

LIST_SECONDS: Final = 10.0
RESOURCES: Final = (
    "deployments.apps", "statefulsets.apps", "daemonsets.apps", "services",
    "poddisruptionbudgets.policy", "horizontalpodautoscalers.autoscaling",
)  # fmt: skip
ONLY_SLEEP: Final = re.compile(r"([\w/]*sh -c )?([\w/]*/)?sleep \d+s?")

WHOLE: Final = None
PORT: Final = {"port": WHOLE}
PROBE: Final[Obj] = {"httpGet": PORT, "tcpSocket": PORT, "grpc": PORT, "exec": {}}
HOOK: Final[Obj] = {"sleep": WHOLE, "exec": {}, "httpGet": {}, "tcpSocket": {}}
POD: Final[Obj] = {
    **dict.fromkeys(["terminationGracePeriodSeconds", "topologySpreadConstraints", "nodeSelector"]),
    "affinity": {"podAffinity": WHOLE, "podAntiAffinity": WHOLE},
    "initContainers": {"name": WHOLE},
    "containers": {
        "name": WHOLE,
        "lifecycle": {"preStop": HOOK},
        "readinessProbe": PROBE,
        "livenessProbe": PROBE,
    },
}
SPEC: Final[Obj] = {
    **dict.fromkeys(["replicas", "selector", "strategy", "minAvailable", "maxUnavailable"]),
    **dict.fromkeys(["scaleTargetRef", "minReplicas", "maxReplicas"]),
    **dict.fromkeys(["ports", "publishNotReadyAddresses", "podManagementPolicy"]),
    "volumeClaimTemplates": {},
    "template": {"metadata": {"labels": WHOLE}, "spec": POD},
}
"""The recorded fields of all these kinds. For a list, a mapping selects fields of each item."""


async def record_objects(client: Client, journal: JournalWriter, pods: Iterable[Obj]) -> None:
    """Record the objects around these pods. If the API is down, fixes will name no target."""
    namespaces = {meta.namespace(pod) for pod in pods if not why_no_target(pod)}
    with trio.move_on_after(LIST_SECONDS), contextlib.suppress(*REQUEST_ERRORS):
        for obj in await list_all(client, RESOURCES) if namespaces else ():
            if meta.namespace(obj) in namespaces:
                journal.write(settings_of(obj, journal.now()))


def settings_of(obj: Obj, t: float) -> ObjectSettings:
    spec = _excerpt(obj.get("spec", {}), SPEC)
    for container, excerpt in zip(_containers(obj.get("spec", {})), _containers(spec), strict=True):
        hook = container.get("lifecycle", {}).get("preStop", {})
        command = hook.get("exec", {}).get("command", ())
        if ONLY_SLEEP.fullmatch(" ".join(command)):
            excerpt["lifecycle"]["preStop"]["exec"] = {"command": command}
    owner = Target.of(obj).owner
    return ObjectSettings(t, obj["apiVersion"], obj["kind"], meta.key(obj), spec, owner)


def _containers(spec: Obj) -> list[Obj]:
    return list(spec.get("template", {}).get("spec", {}).get("containers", ()))


def _excerpt(value: Any, wanted: Obj | None) -> Any:
    if wanted is None:
        return value
    if isinstance(value, list):
        return [_excerpt(item, wanted) for item in value]
    return {key: _excerpt(value[key], wanted[key]) for key in wanted if key in value}
