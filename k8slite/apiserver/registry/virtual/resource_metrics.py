"""The API group metrics.k8s.io, computed on request from the kubelets' statistics.

Nodes whose kubelet does not answer are missing, and so are their pods. If an APIService assigns
this group to another server, such as metrics-server, that server answers instead.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from k8slite.api.helpers.resource_metrics import NODE_METRICS, node_metrics, pod_metrics
from k8slite.api.kinds import NODES, PODS
from k8slite.api.meta import Obj, format_time, key, make_key
from k8slite.api.status import not_found
from k8slite.apiserver.http.message import Response
from k8slite.apiserver.registry.virtual.computed import answer
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.negotiation import negotiate
from k8slite.apiserver.request.options import Selection, list_options
from k8slite.apiserver.watching.entry import Entry


async def get(call: Call) -> Response:
    """Get the metrics of one node or pod."""
    form = negotiate(call)
    options = list_options(call, call.kind)
    del options  # only validated
    stored = PODS if call.kind.namespaced else NODES
    entry = call.context.watch_cache.cache(stored).get(call.namespace, call.info.name)
    found = [] if entry is None else await _measure(call, [entry])
    if not found:
        name = f"{call.namespace}/{call.info.name}" if call.kind.namespaced else call.info.name
        raise not_found(call.kind, name)
    return answer(call, form, found, is_list=False)


async def list_(call: Call) -> Response:
    """List the metrics of nodes or pods."""
    form = negotiate(call)
    stored = PODS if call.kind.namespaced else NODES
    selection: Selection = list_options(call, stored).selection
    prefix = f"{call.namespace}/" if call.namespace else ""
    chosen = [
        entry
        for entry in call.context.watch_cache.cache(stored).select(prefix)
        if selection.empty or selection.matches(entry)
    ]
    return answer(call, form, await _measure(call, chosen), is_list=True)


async def _measure(call: Call, entries: Iterable[Entry]) -> list[Obj]:
    """Return the metrics of the nodes or pods. Those without metrics are missing."""
    objects = [entry.parsed() for entry in entries]
    created = format_time(call.context.now())
    if call.kind == NODE_METRICS:
        names = [o["metadata"]["name"] for o in objects]
        summaries = await call.context.summaries.of(call, names)
        made = (
            node_metrics(node, summaries[name], created)
            for name, node in zip(names, objects, strict=True)
            if name in summaries
        )
    else:
        running = [o for o in objects if o["spec"].get("nodeName")]
        summaries = await call.context.summaries.of(call, [o["spec"]["nodeName"] for o in running])
        measured = dict(_pods(summaries.values()))
        made = (
            pod_metrics(pod, measured[key(pod)], created) for pod in running if key(pod) in measured
        )
    return [each for each in made if each is not None]


def _pods(summaries: Iterable[Obj]) -> Iterator[tuple[str, Obj]]:
    """Yield pod stats by namespace and name, since a static pod's UID differs on its node."""
    for summary in summaries:
        for measured in summary.get("pods") or ():
            reference = measured["podRef"]
            yield make_key(reference["namespace"], reference["name"]), measured
