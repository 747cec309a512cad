"""Creates the objects of a new cluster: namespaces, roles, priority classes, the Service
kubernetes.

Every API server does this when it starts, and adds what roles of an older version lack. One commit
contains many objects, so a new cluster needs only a few round trips.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator

import trio

from k8slite.api.apply import track_update
from k8slite.api.defaults import apply_defaults
from k8slite.api.kinds import CONFIG_MAPS, KIND, NAMESPACES, PRIORITY_CLASSES, Kind
from k8slite.api.meta import Obj, format_time
from k8slite.api.strategies import prepare_for_create
from k8slite.apiserver.bootstrap.flow import PRODUCER, flow_objects
from k8slite.apiserver.bootstrap.former_names import deletions
from k8slite.apiserver.bootstrap.rbac import rbac_objects
from k8slite.apiserver.bootstrap.renewal import renewed
from k8slite.apiserver.flow.control import FLOW_SCHEMAS
from k8slite.apiserver.flow.dangling import with_condition
from k8slite.apiserver.identity import fill_created
from k8slite.apiserver.objects import encode, storage_key
from k8slite.apiserver.registry.verbs.managed_fields import SERVER_MANAGER
from k8slite.apiserver.request.call import Context
from k8slite.apiserver.request.negotiation import read
from k8slite.apiserver.store.base import Changed, Write
from raftkv.errors import KvError

log = logging.getLogger(__name__)

COMMIT_WRITES = 50
KEEP_SECONDS = 60.0
NAMES = ("default", "kube-system", "kube-public", "kube-node-lease")
TRACKING = "kube-apiserver-legacy-service-account-token-tracking"
"""The ConfigMap that says since when the use of tokens in Secrets is recorded."""
PRIORITIES = {"system-cluster-critical": 2_000_000_000, "system-node-critical": 2_000_001_000}


def lasting_objects(context: Context) -> Iterator[tuple[Kind, Obj]]:
    """Yield the bootstrap objects that are recreated if they are deleted."""
    for name in NAMES:
        yield NAMESPACES, {"metadata": {"name": name}, "spec": {}}
    yield (
        KIND["servicecidrs.networking.k8s.io"],
        {"metadata": {"name": "kubernetes"}, "spec": {"cidrs": context.config.service_cidrs}},
    )


def objects(context: Context) -> Iterator[tuple[Kind, Obj]]:
    """Yield all objects, in the order of creation."""
    yield from lasting_objects(context)
    yield from rbac_objects()
    for name, value in PRIORITIES.items():
        where = "cluster" if "cluster" in name else "node"
        about = f"Used for system critical pods that must {'run in the cluster, but can be moved to another node if necessary' if where == 'cluster' else 'not be moved from their current node'}."  # noqa: E501
        yield (
            PRIORITY_CLASSES,
            {"metadata": {"name": name}, "value": value, "description": about},
        )
    tracking = {"name": TRACKING, "namespace": "kube-system"}
    yield CONFIG_MAPS, {"metadata": tracking, "data": {"since": format_time(context.now())[:10]}}


def new_object(context: Context, kind: Kind, obj: Obj, manager: str = SERVER_MANAGER) -> Obj:
    """Return a complete object, ready to be stored: metadata, defaults, strategy."""
    obj = {"apiVersion": kind.api_version, "kind": kind.kind, **obj}
    namespace = obj["metadata"].get("namespace", "")
    fill_created(kind, obj, namespace, context.now(), context.host.rng)
    apply_defaults(kind, obj)
    if context.config.track_field_owners:
        track_update(kind, None, obj, manager, format_time(context.now()))
    prepare_for_create(kind, obj)
    return obj


async def bootstrap(context: Context) -> None:
    """Create missing objects and update old ones. Raises KvError if the store fails."""
    await _ensure(context, objects(context), SERVER_MANAGER)
    await _ensure(context, flow_objects(), PRODUCER)
    await _commit(context, list(deletions(context.watch_cache)))


async def keep_objects(context: Context) -> None:
    """Restore lasting objects, and the built-in FlowSchemas and priority levels.

    Runs until cancelled.

    Not after each change, or servers of different versions would overwrite each other's objects in
    a loop.
    """
    while True:
        await trio.sleep(KEEP_SECONDS)
        try:
            await _ensure(context, lasting_objects(context), SERVER_MANAGER)
            await _ensure(context, flow_objects(), PRODUCER)
        except KvError as error:
            log.warning("built-in objects wait for the store: %s", error)


async def _ensure(context: Context, wanted: Iterable[tuple[Kind, Obj]], manager: str) -> None:
    writes: list[Write] = []
    for kind, obj in wanted:
        namespace = obj["metadata"].get("namespace", "")
        name = obj["metadata"]["name"]
        entry = context.watch_cache.cache(kind).get(namespace, name)
        made: Obj | None
        if entry is None:
            made = new_object(context, kind, obj, manager)
            if kind is FLOW_SCHEMAS and context.config.track_field_owners:
                made = with_condition(made, context.now(), found=True)
        else:
            apply_defaults(kind, obj)
            old = read(kind, entry)
            made = renewed(kind, old, obj)
            if made is not None and context.config.track_field_owners:
                track_update(kind, old, made, manager, format_time(context.now()))
        if made is not None:
            key = storage_key(kind, namespace, name)
            writes.append(Write(key, encode(made), entry.revision if entry else 0))
    for start in range(0, len(writes), COMMIT_WRITES):
        await _commit(context, writes[start : start + COMMIT_WRITES])
    if writes:
        log.info("bootstrap objects=%d", len(writes))


async def _commit(context: Context, writes: list[Write]) -> None:
    """Write all the objects, tolerating other servers that write them concurrently."""
    while writes:
        try:
            await context.store.commit(writes)
            return
        except Changed as changed:
            now = {key: item.revision if item else 0 for key, item in changed.current.items()}
            writes = [write for write in writes if now[write.key] == write.expected]
