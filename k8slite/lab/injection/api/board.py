"""Stores the active API faults and their progress.

They are keys of the store, so all API servers count the same requests, and a fault that is to fire
once does so once. Every change is a compare-and-swap.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Any, Final

import attrs
import trio

from k8slite.api.status import ApiError
from k8slite.apiserver.objects import FAULTS_RESOURCE, encode, resource_prefix
from k8slite.apiserver.store.base import ANY, Changed, Write, store_unavailable
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.faults.vocabulary import parse_step, write_step
from k8slite.lab.injection.api.server_access import ServerAccess
from raftkv.errors import KvError

STORE_SECONDS: Final = 5.0
HITS_MAX: Final = 100
"""The most hits that are counted for a lasting fault, since each takes a write to the store."""
_RECORD: Final = "record:"


@attrs.frozen
class StoredFault:
    """An enabled API fault. All times are wall-clock times."""

    id: str
    fault: ApiFault
    added: int
    """The revision at which it was added."""
    until: float | None = None
    lease: float | None = None
    """When it ends unless it is renewed."""
    matches: int = 0
    """How many requests have fitted its trigger."""
    fired: int = 0
    """The revision at which it fired, or 0."""
    trigger: str = ""
    """The request that fired it, in words."""
    credential: str = ""
    """The credential of that request."""
    hits: int = 0
    """How many requests and watches it has disturbed."""

    @property
    def end(self) -> float:
        return min((each for each in (self.until, self.lease) if each is not None), default=inf)

    def fire(self, revision: int, now: float) -> StoredFault:
        lasts = self.fault.lasts
        until = self.until if lasts is None else min(self.until or inf, now + lasts)
        return attrs.evolve(self, fired=revision, until=until)

    def to_json(self) -> dict[str, Any]:
        return {**attrs.asdict(self, recurse=False), "fault": write_step(self.fault)}


class FaultTable:
    """Reads and updates the stored faults. Writes raise ApiError 503 if the store is down."""

    def __init__(self, parts: ServerAccess) -> None:
        self._parts = parts
        self._cache = parts.watch_cache.raw_cache(*FAULTS_RESOURCE)
        self._read_at = -1
        self._all: dict[str, StoredFault] = {}
        self._by_user: dict[str, list[StoredFault]] = {}
        self._news = trio.Event()

    def _refresh(self) -> None:
        if self._read_at == self._cache.revision:
            return
        self._read_at, self._all, self._by_user = self._cache.revision, {}, {}
        for entry in self._cache.entries.values():
            stored = entry.parsed()
            of_user = self._by_user.setdefault(stored["user"], [])
            if state := stored.get("state"):
                aimed = StoredFault(**{**state, "fault": parse_step(state["fault"])})
                self._all[aimed.id] = aimed
                of_user.append(aimed)
                of_user.sort(key=lambda each: each.added)

    def all(self) -> dict[str, StoredFault]:
        """Return all faults by ID, including expired ones."""
        self._refresh()
        return self._all

    def knows(self, user: str) -> bool:
        """Whether the requests of this user are recorded."""
        self._refresh()
        return user in self._by_user

    def of(self, user: str) -> list[StoredFault]:
        """The faults of a user that have not ended, oldest first."""
        self._refresh()
        now = self._parts.host.now()
        return [each for each in self._by_user.get(user, ()) if now < each.end]

    def announce(self) -> None:
        """Wake the callers of `wait_for_end`, since a fault may have ended."""
        news, self._news = self._news, trio.Event()
        news.set()

    async def wait_for_end(self, aimed: StoredFault) -> None:
        while any(each.id == aimed.id for each in self.of(aimed.fault.user)):
            await self._news.wait()

    async def add(self, fault: ApiFault, lease: float | None) -> StoredFault:
        host = self._parts.host
        revision = await self._parts.watch_cache.wait_fresh()
        seconds = fault.seconds
        until = None if seconds is None or seconds == inf else host.now() + seconds
        aimed = StoredFault(f"{host.rng.getrandbits(32):08x}", fault, revision, until, lease)
        if not fault.has_trigger:
            aimed = aimed.fire(revision, host.now())
        await self._write(aimed.id, {"user": fault.user, "state": aimed.to_json()}, 0)
        return aimed

    async def record(self, user: str) -> None:
        """Start recording a user's requests, even while no fault targets that user."""
        if not self._cache.get("", name := _RECORD + user.encode().hex()):
            await self._write(name, {"user": user}, ANY)

    async def remove(self, name: str) -> None:
        await self._write(name, None, ANY)

    async def update(
        self, name: str, change: Callable[[StoredFault], StoredFault]
    ) -> StoredFault | None:
        """Change the newest state of a fault. Returns the result; None if the fault is gone."""
        while (aimed := self.all().get(name)) is not None:
            changed = change(aimed)
            if changed == aimed:
                return changed
            value = {"user": aimed.fault.user, "state": changed.to_json()}
            if await self._write(name, value, self._cache.entries[name].revision):
                return changed
        return None

    async def count_hit(self, aimed: StoredFault) -> None:
        """Increment a fault's hit count. The increment is lost if the store is unavailable."""
        with suppress(ApiError):
            await self.update(
                aimed.id, lambda each: attrs.evolve(each, hits=min(each.hits + 1, HITS_MAX))
            )

    async def _write(self, name: str, content: dict[str, Any] | None, expected: int) -> bool:
        """Commit, and wait until the cache has it. Returns False if another write came first."""
        key = resource_prefix(*FAULTS_RESOURCE) + name.encode()
        watch_cache = self._parts.watch_cache
        value = None if content is None else encode({"metadata": {"name": name}, **content})
        try:
            with trio.fail_after(STORE_SECONDS):
                await self._parts.store.commit([Write(key, value, expected)])
        except Changed:
            await watch_cache.wait_fresh()
            return False
        except (KvError, trio.TooSlowError) as error:
            raise store_unavailable(error) from None
        await watch_cache.wait_fresh()
        return True
