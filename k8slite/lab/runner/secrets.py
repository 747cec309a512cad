"""Reads a cluster's Secrets, ConfigMaps and pods, so that no output shows their passwords.

Every command works on a cluster inside `reading_secrets`. Text leaves that block only in journal
records and in exceptions, and both are redacted.
"""

from __future__ import annotations

import contextlib
import logging
from collections import deque
from collections.abc import AsyncIterator
from functools import partial
from typing import Final

import trio

from k8slite.api import meta
from k8slite.api.kinds import CONFIG_MAPS, PODS, SECRETS, Kind
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.informer import Informer
from k8slite.grammar.fields import Invalid
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.secrets.foreign import redacting
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.secrets.objects import ObjectReader
from k8slite.lab.world import World
from raftkv.base.host import Host
from raftkv.base.nursery import open_background

FIRST_LIST_SECONDS: Final = 10.0
"""An API that does not answer gives no logs either. The reader keeps trying meanwhile."""
CATCH_UP_SECONDS: Final = 3.0
"""Short, because a fault may have stopped the API, and Ctrl-C waits for it."""
KINDS: Final = (SECRETS, CONFIG_MAPS, PODS)

# Faults break the watch on purpose, so Python must not print the informer's warnings.
logging.getLogger(Informer.__module__).addHandler(logging.NullHandler())


class SecretReader:
    """Teaches `passwords` every password that an object has, or has had since `run`."""

    def __init__(self, client: Client, host: Host, passwords: Passwords) -> None:
        self._client = client
        self._passwords = passwords
        self._objects = ObjectReader()
        self._informers = [Informer(client, kind, host) for kind in KINDS]
        for kind, informer in zip(KINDS, self._informers, strict=True):
            informer.add_handler(partial(self._on_object, kind))
        self._versions: dict[tuple[str, str], str] = {}
        """The resourceVersion of each object that was queued last."""
        self._unlearned: deque[tuple[str, Obj]] = deque()
        self._has_news = trio.Event()

    async def run(self) -> None:
        """Watch the objects until cancelled."""
        async with trio.open_nursery() as nursery:
            for informer in self._informers:
                nursery.start_soon(informer.run)
            while True:
                await self._has_news.wait()
                self._has_news = trio.Event()
                await self._learn()

    async def wait_synced(self) -> None:
        """Wait until the objects that existed at the start are known, if the API answers."""
        with trio.move_on_after(FIRST_LIST_SECONDS):
            for informer in self._informers:
                await informer.wait_synced()
        await self._learn()

    async def catch_up(self) -> None:
        """Learn the objects that the watches have not delivered yet. This cannot be cancelled."""
        with trio.CancelScope(shield=True):
            with trio.move_on_after(CATCH_UP_SECONDS), contextlib.suppress(*REQUEST_ERRORS):
                for kind in KINDS:
                    for obj in (await self._client.list(kind)).items:
                        self._on_object(kind, None, obj)
            await self._learn()

    def _on_object(self, kind: Kind, old: Obj | None, new: Obj | None) -> None:
        if new is None:
            return
        key = kind.kind, meta.key(new)
        if self._versions.get(key) != meta.resource_version(new):
            self._versions[key] = meta.resource_version(new)
            self._unlearned.append((kind.kind, new))
            self._has_news.set()

    async def _learn(self) -> None:
        while self._unlearned:
            self._passwords.learn(*self._objects.news_in(*self._unlearned.popleft()))
            await trio.lowlevel.checkpoint()  # a thousand in a row would stall the loads


@contextlib.asynccontextmanager
async def reading_secrets(world: World, journal: JournalWriter) -> AsyncIterator[None]:
    """Read the cluster's passwords before, during and after the block, and hide them.

    They are hidden in the journal from now on, and in the messages of the block's exceptions.
    """
    if world.kind == "simulation":  # it runs no programs, and its Secrets are in the scenario
        with redacting(journal.passwords):
            yield
        return
    try:
        async with world.open_api() as client, open_background() as nursery:
            reader = SecretReader(client, world.host, journal.passwords)
            nursery.start_soon(reader.run)
            await reader.wait_synced()
            before, journal.update_passwords = journal.update_passwords, reader.catch_up
            try:
                with redacting(journal.passwords):
                    yield
            finally:
                journal.update_passwords = before
                await reader.catch_up()
    except BaseException as error:
        _hide_in(error, journal.passwords)
        raise


def _hide_in(error: BaseException, passwords: Passwords) -> None:
    """Redact the message in place, so that the exception keeps its type and traceback."""
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            _hide_in(inner, passwords)
    elif isinstance(error, Exception):
        # Frozen exception classes refuse ordinary assignments.
        hide = passwords.hide if isinstance(error, ApiError) else passwords.hide_in_message
        args = tuple(hide(arg) if isinstance(arg, str) else arg for arg in error.args)
        BaseException.__setattr__(error, "args", args)
        if isinstance(error, Invalid | ApiError):
            error.message = hide(error.message)
