"""The `api` workload, which uses ConfigMaps in a dedicated namespace as registers."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Any, Final

import attrs
import orjson
import trio

from k8slite.api.kinds import CONFIG_MAPS, NAMESPACES
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.client.client import JSON, PATCH_TYPES, Client
from k8slite.client.errors import REQUEST_ERRORS, ClientError, UnknownOutcome
from k8slite.client.responses import error_of
from k8slite.lab.workloads.registers import HistoryGone, Items, OnChange, RegisterLoad, Registers
from k8slite.lab.workloads.workload import Failed, concurrency_option
from k8slite.lab.world import HasAddresses, World

CLIENTS: Final = 3
"""The number of clients. Each prefers another API server, so that the servers can disagree."""
WATCH_SECONDS: Final = 10
CLEAN_SECONDS: Final = 5.0


def _failed(error: Exception) -> Failed:
    if isinstance(error, ApiError):
        # After a status from 500 on, the write may still be in the store's log.
        return Failed(f"{error.code} {error.reason or error.message}", certain=error.code < 500)
    if isinstance(error, UnknownOutcome):
        return Failed("connection lost", certain=False)
    return Failed("no API server answers", certain=True)


def _revision(obj: Obj) -> int:
    return int(obj["metadata"]["resourceVersion"])


def _value(obj: Obj) -> str:
    return str((obj.get("data") or {}).get("value", ""))


def _is_key(obj: Obj) -> bool:
    """Whether a ConfigMap is a register, and not the kube-root-ca.crt of its namespace."""
    return bool(obj["metadata"].get("name", "").startswith("key-"))


class _ConfigMaps:
    def __init__(self, client: Client, namespace: str) -> None:
        self._client, self._namespace = client, namespace
        self._path = CONFIG_MAPS.path(namespace)
        self.used = False

    async def _request(
        self, method: str, path: str, body: Any = None, content: str = JSON, *, but: int = 0
    ) -> Obj:
        """Send a request, and return the response's object; {} for the status `but`."""
        data = None if body is None else orjson.dumps(body)
        try:
            response = await self._client.raw(method, path, data, content_type=content)
        except ClientError as error:
            raise _failed(error) from None
        if response.status == but:
            return {}
        if response.status >= 300:
            raise _failed(error_of(response))
        answer: Obj = orjson.loads(response.body)
        return answer

    async def create(self, key: str, value: str) -> None:
        if key == "key-0":
            self.used = True
            namespace = {"metadata": {"name": self._namespace}}
            await self._request("POST", NAMESPACES.path(), namespace, but=409)
        body = {"metadata": {"name": key}, "data": {"value": value}}
        await self._request("POST", self._path, body, but=409)

    async def get(self, key: str) -> tuple[str | None, int]:
        found = await self._request("GET", f"{self._path}/{key}", but=404)
        return (_value(found), _revision(found)) if found else (None, 0)

    async def put(self, key: str, value: str) -> int:
        path, patch = f"{self._path}/{key}", {"data": {"value": value}}
        return _revision(await self._request("PATCH", path, patch, PATCH_TYPES["merge"]))

    async def cas(self, key: str, value: str, expected: int) -> int:
        metadata = {"name": key, "resourceVersion": str(expected)}
        body = {"metadata": metadata, "data": {"value": value}}
        written = await self._request("PUT", f"{self._path}/{key}", body, but=409)
        return _revision(written) if written else 0

    async def list(self) -> tuple[int, Items]:
        found = await self._request("GET", self._path)
        objects = filter(_is_key, found["items"])
        return _revision(found), [(o["metadata"]["name"], _value(o), _revision(o)) for o in objects]

    async def watch(self, after: int, on_change: OnChange) -> None:
        try:
            async with self._client.watch(
                CONFIG_MAPS,
                self._namespace,
                resource_version=str(after),
                timeout_seconds=WATCH_SECONDS,
            ) as events:
                async for kind, obj in events:
                    if _is_key(obj):
                        value = None if kind == "DELETED" else _value(obj)
                        on_change(_revision(obj), obj["metadata"]["name"], value)
        except REQUEST_ERRORS as error:
            if isinstance(error, ApiError) and error.code == 410:
                raise HistoryGone from None
            raise _failed(error) from None


@attrs.frozen(kw_only=True)
class ApiLoad(RegisterLoad):
    """Writes, reads and a watch of ConfigMaps, through the API."""

    kind = "api"
    concurrency: int = concurrency_option(48)

    @contextlib.asynccontextmanager
    async def connect(self, world: World, name: str) -> AsyncIterator[list[Registers]]:
        async with contextlib.AsyncExitStack() as stack:
            open_api = world.open_user_api if isinstance(world, HasAddresses) else world.open_api
            clients = [
                await stack.enter_async_context(open_api(self.concurrency)) for _ in range(CLIENTS)
            ]
            registers = [_ConfigMaps(client, name) for client in clients]
            try:
                yield [*registers]
            finally:
                with trio.move_on_after(CLEAN_SECONDS, shield=True):
                    with contextlib.suppress(*REQUEST_ERRORS):
                        if any(each.used for each in registers):
                            await clients[0].delete(NAMESPACES, name)
