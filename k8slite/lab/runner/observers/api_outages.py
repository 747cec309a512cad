"""Records when the API accepts no writes, in runs that put no load on it.

The scheduler and the controller manager renew their Leases every two seconds, and each renewal that
our watch delivers proves that the API works. We send requests of our own only when those stop.
"""

from __future__ import annotations

import contextlib
from typing import Final

import trio

from k8slite.api.kinds import NAMESPACES
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.cluster_records import ApiOutage

QUIET_SECONDS: Final = 2.2
RETRY_SECONDS: Final = 0.2
ANSWER_SECONDS: Final = 5.0
RECORDED_SECONDS_MIN: Final = 1.0
EXISTING: Final = b'{"metadata": {"name": "default"}}'
"""Creating it changes nothing, but the store must commit the attempt in order to refuse it."""


class ApiObserver:
    """Writes an `ApiOutage` at the end of each outage, or when `run` is cancelled during one."""

    def __init__(self, client: Client, journal: JournalWriter) -> None:
        self._client = client
        self._journal = journal
        self._silence = trio.CancelScope()

    def saw_write(self) -> None:
        """Note that the API has just accepted somebody's write."""
        self._silence.cancel()

    async def run(self) -> None:
        while True:
            with trio.CancelScope() as self._silence:
                await trio.sleep(QUIET_SECONDS)
                await self._wait_for_api()

    async def _wait_for_api(self) -> None:
        began = self._journal.now()
        try:
            while not await self._accepts_write():
                await trio.sleep(RETRY_SECONDS)
            self.saw_write()
        finally:
            is_ongoing = not self._silence.cancel_called
            if self._journal.now() - began >= RECORDED_SECONDS_MIN:
                self._journal.write(ApiOutage(began, self._journal.now(), is_ongoing))

    async def _accepts_write(self) -> bool:
        with trio.move_on_after(ANSWER_SECONDS), contextlib.suppress(*REQUEST_ERRORS):
            response = await self._client.raw("POST", NAMESPACES.path(), EXISTING)
            return response.status < 500 and response.status != 429
        return False
