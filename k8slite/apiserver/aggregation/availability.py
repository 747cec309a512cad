"""Checks aggregated API servers, sets the condition Available, and reads their documents.

Every API server checks for itself, and writes the condition if it has changed.
"""

from __future__ import annotations

import logging
from collections.abc import Hashable

import orjson
import trio

from k8slite.api.discovery import AGGREGATED_V2, from_resource_list
from k8slite.api.kinds import API_SERVICES, ENDPOINT_SLICES, SERVICES
from k8slite.api.meta import Obj, copy, format_time, get_condition, set_condition
from k8slite.api.openapi import v2_protobuf
from k8slite.api.strategies import LOCAL
from k8slite.apiserver.aggregation.proxy import AGGREGATOR, user_headers
from k8slite.apiserver.core import Core
from k8slite.apiserver.loops import replace, run_rounds
from k8slite.apiserver.outbound.aggregated import DiscoveryDocuments, Service
from k8slite.apiserver.outbound.backends import BackendError
from k8slite.apiserver.outbound.endpoints import ready_endpoints, slices_of
from k8slite.apiserver.registry.verbs.managed_fields import track_own_status
from k8slite.apiserver.request.negotiation import read
from k8slite.apiserver.store.base import Changed
from k8slite.apiserver.watching.entry import Entry
from k8slite.recovery import UNFORESEEN
from raftkv.errors import KvError

log = logging.getLogger(__name__)

CHECK_SECONDS = 30.0
RETRY_SECONDS = 2.0
ANSWER_SECONDS = 6.0
ATTEMPTS = 5


class _Unavailable(Exception):
    """Raised with the reason and message for a false Available condition."""


async def run_availability(core: Core) -> None:
    """Check the aggregated API servers periodically and after changes, until cancelled."""
    kinds = (API_SERVICES, SERVICES, ENDPOINT_SLICES)
    looked: dict[str, tuple[Hashable, float]] = {}
    await run_rounds(
        core,
        kinds,
        lambda: _round(core, looked),
        every_seconds=CHECK_SECONDS,
        retry_seconds=RETRY_SECONDS,
    )


async def _round(core: Core, looked: dict[str, tuple[Hashable, float]]) -> bool:
    """Check the APIServices that are due. Returns False if a check must be repeated soon.

    `looked` records the inputs and the time of each service's last successful check.
    """
    core.remotes.refresh()
    for name in looked.keys() - {service.name for service in core.remotes.all()}:
        del looked[name]
    results: list[bool] = []

    async def one(entry: Entry) -> None:
        inputs = _inputs(core, Service(entry.name, entry.parsed()))
        before, at = looked.get(entry.name, (None, 0.0))
        if inputs == before and trio.current_time() < at + CHECK_SECONDS:
            return
        is_well = await _look(core, entry)
        if is_well:
            looked[entry.name] = (inputs, trio.current_time())
        else:
            looked.pop(entry.name, None)
        results.append(is_well)

    async with trio.open_nursery() as nursery:
        for entry in list(core.watch_cache.cache(API_SERVICES).entries.values()):
            if (entry.parsed().get("spec") or {}).get("service"):
                nursery.start_soon(one, entry)
            elif (get_condition(entry.parsed(), "Available") or {}).get("reason") != "Local":
                nursery.start_soon(_write, core, entry, LOCAL)
    return all(results)


def _inputs(core: Core, service: Service) -> Hashable:
    """Return the inputs of the check, besides the other server's state."""
    obj, reference = service.obj, service.reference
    name = reference.get("name", "")
    namespace = reference.get("namespace", "")
    own = obj["spec"], obj["metadata"].get("labels"), obj["metadata"].get("uid")
    entry = core.watch_cache.cache(SERVICES).get(namespace, name)
    spec = (entry.parsed().get("spec") or {}) if entry else {}
    endpoints = [
        endpoint
        for port in spec.get("ports") or ()
        for endpoint in ready_endpoints(core.watch_cache, namespace, name, port.get("name") or "")
    ]
    has_slices = bool(slices_of(core.watch_cache, namespace, name))
    return orjson.dumps([own, spec]), has_slices, tuple(endpoints)


async def _look(core: Core, entry: Entry) -> bool:
    """Check an APIService and store the result. Returns False if that must be repeated soon."""
    service = Service(entry.name, entry.parsed())
    condition = {
        "type": "Available",
        "status": "True",
        "reason": "Passed",
        "message": "all checks passed",
    }
    try:
        _check_service(core, service)
        heard = await _ask(core, service)
    except _Unavailable as error:
        reason, message = error.args
        condition |= {"status": "False", "reason": reason, "message": message}
        known = core.remotes.heard(service.name)
        heard = (
            DiscoveryDocuments([], is_fresh=False)
            if known is None
            else known._replace(is_fresh=False)
        )
    core.remotes.hear(service.name, heard)
    return await _write(core, entry, condition) and condition["reason"] != "FailedDiscoveryCheck"


def _check_service(core: Core, service: Service) -> None:
    """Check Service and endpoints. Raises _Unavailable."""
    reference = service.reference
    name = reference.get("name", "")
    namespace = reference.get("namespace", "")
    shown = f'service/{name} in "{namespace}"'
    entry = core.watch_cache.cache(SERVICES).get(namespace, name)
    if entry is None:
        raise _Unavailable("ServiceNotFound", f"{shown} is not present")
    spec = entry.parsed().get("spec") or {}
    if spec.get("type", "ClusterIP") != "ClusterIP":
        return
    ports = spec.get("ports") or ()
    found = next((p for p in ports if p.get("port") == service.port), None)
    if found is None:
        message = f"{shown} is not listening on port {service.port}"
        raise _Unavailable("ServicePortError", message)
    if not slices_of(core.watch_cache, namespace, name):
        raise _Unavailable("EndpointsNotFound", f"cannot find endpointslices for {shown}")
    port_name = found.get("name") or ""
    if not ready_endpoints(core.watch_cache, namespace, name, port_name):
        message = f'endpointslices for {shown} have no addresses with port name "{port_name}"'
        raise _Unavailable("MissingEndpoints", message)


async def _ask(core: Core, service: Service) -> DiscoveryDocuments:
    """Read the server's documents, with retries. Raises _Unavailable."""
    for _ in range(ATTEMPTS):
        try:
            with trio.fail_after(ANSWER_SECONDS):
                return await _discover(core, service)
        except trio.TooSlowError:
            message = f"timed out waiting for {service.path}"
        except BackendError as error:
            message = f"failing or missing response from {error}"
        except UNFORESEEN as error:
            message = f"malformed response for {service.path}: {error}"
    raise _Unavailable("FailedDiscoveryCheck", message)


async def _discover(core: Core, service: Service) -> DiscoveryDocuments:
    """Read the list of resources, which is mandatory, and the OpenAPI document, which is optional.

    Raises BackendError.
    """
    answer = await _get(core, service, service.path, "application/json")
    resources = from_resource_list(answer, service.group, service.version)
    listed = await _get_if_there(core, service, "/apis", AGGREGATED_V2)
    resources = _of_version(listed, service) or resources
    documents = await _get_if_there(core, service, "/openapi/v3", "application/json")
    path = service.path.removeprefix("/")
    found = (documents.get("paths") or {}).get(path) or {}
    where = str(found.get("serverRelativeURL", ""))
    return DiscoveryDocuments(resources, where, await _document(core, service, where))


async def _document(core: Core, service: Service, where: str) -> bytes:
    """Read the OpenAPI document, unless the hash in its path is unchanged."""
    known = core.remotes.heard(service.name)
    if known is not None and known.document == where and "hash=" in where:
        return known.text
    if not where.startswith("/"):
        return b""
    text = orjson.dumps(await _get_if_there(core, service, where, "application/json"))
    if v2_protobuf.is_readable(text):
        return text
    log.info("apiservice=%s: its OpenAPI v2 document is invalid and left out", service.name)
    return b""


def _of_version(listed: Obj, service: Service) -> list[Obj]:
    for group in listed.get("items") or ():
        if (group.get("metadata") or {}).get("name") == service.group:
            for version in group.get("versions") or ():
                if version.get("version") == service.version:
                    return list(version.get("resources") or ())
    return []


async def _get_if_there(core: Core, service: Service, path: str, accept: str) -> Obj:
    """Fetch a document from an aggregated API server, or return {} if that fails."""
    try:
        return await _get(core, service, path, accept)
    except BackendError as error:
        log.debug("apiservice=%s: %s", service.name, error)
        return {}


async def _get(core: Core, service: Service, path: str, accept: str) -> Obj:
    place = core.remotes.place(service, insecure=True)
    url = f"https://{place.address}{path}"
    headers = [(name.decode(), value.decode()) for name, value in user_headers(AGGREGATOR)]
    headers.append(("Accept", accept))
    try:
        answer = await core.backends.send(place, "GET", path, headers, None)
    except BackendError as error:
        raise BackendError(f'{url}: Get "{url}": {error}') from None
    if not 200 <= answer.status < 300:
        raise BackendError(f"{url}: bad status from {url}: {answer.status}")
    try:
        found = orjson.loads(answer.body)
    except orjson.JSONDecodeError:
        found = None
    if not isinstance(found, dict):
        raise BackendError(f"{url}: the answer is no object")
    return found


async def _write(core: Core, entry: Entry, condition: Obj) -> bool:
    """Write the condition if it has changed. Returns False if it could not be written."""
    old = read(API_SERVICES, entry)
    new = copy(old)
    set_condition(new.setdefault("status", {}), condition, format_time(core.now()))
    if new == old:
        return True
    log.info("apiservice=%s available=%s", entry.name, condition["status"])
    track_own_status(core, API_SERVICES, old, new)
    try:
        revision = await replace(core, API_SERVICES, entry, new)
    except Changed:
        return False
    except (KvError, trio.TooSlowError) as error:
        log.warning("apiservice=%s not updated, retrying: %s", entry.name, error)
        return False
    # The next check must compare its result with this condition, not with the previous one.
    await core.watch_cache.wait_revision(revision)
    return True
