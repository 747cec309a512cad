"""Lists the pods of an application."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from k8slite.api.kinds import KIND, PODS
from k8slite.client.client import Client
from k8slite.lab.targets.apps import App
from k8slite.lab.targets.pods import PodInfo


async def pods_of(app: App, client: Client) -> list[PodInfo]:
    """The pods that have not ended, in the order of their names. Raises REQUEST_ERRORS."""
    listed = await client.list(PODS, app.namespace, labels=app.selection.labels)
    return app.among(PodInfo.of(listed.items))


async def are_all_made(pods: Sequence[PodInfo], client: Client) -> bool:
    """Whether no StatefulSet among the owners of these pods has yet to make one.

    Other controllers make all their pods at once. Raises REQUEST_ERRORS.
    """
    owners = Counter(
        (owner["name"], pod.namespace)
        for pod in pods
        for owner in pod.obj["metadata"].get("ownerReferences", ())
        if (owner["apiVersion"], owner["kind"]) == ("apps/v1", "StatefulSet")
    )
    for place, count in owners.items():
        if (await client.get(KIND["statefulsets.apps"], *place))["spec"]["replicas"] > count:
            return False
    return bool(pods)
