"""Waits until a test can begin, and says meanwhile what is lacking."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.fields import duration_text
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.objects.startup import HOPELESS, Startup
from k8slite.lab.workloads import NotReady

T = TypeVar("T")

POLL_SECONDS: Final = 0.5
API_SECONDS: Final = 30.0


@attrs.define
class Waiter:
    """Repeats an attempt for as long as the user or the workload allows."""

    timeout: float | None = None
    """The limit of --setup-timeout, which replaces `usual` and `startup`."""
    passwords: Passwords = attrs.Factory(Passwords)
    usual: float = 120.0
    startup: float = 0.0
    """What the pods' probes allow. An attempt sets it once it knows the pods."""
    _is_first: bool = True

    async def until(
        self,
        attempt: Callable[[], Awaitable[T]],
        client: Client,
        is_awaited: Callable[[Obj], bool],
        *,
        subject: str,
        request_seconds: float = 0.0,
    ) -> T:
        """Return the result of the first attempt that does not raise NotReady. Raises NotReady.

        The limit is checked between attempts, so that each of them gives its reason.
        """
        began = trio.current_time()
        startup = Startup(client, is_awaited)
        failure = f"{subject} does not work before the fault"
        while True:
            problem = "the API does not answer"
            try:
                with trio.move_on_after(API_SECONDS + request_seconds):
                    result = await attempt()
                    self._is_first = False
                    return result
            except (NotReady, *REQUEST_ERRORS) as error:
                problem = str(error) or problem
                if isinstance(error, NotReady) and error.cause is Cause.BROKEN:
                    raise NotReady(f"{failure}: {problem}") from None
            seconds = self.timeout or self.usual + self.startup
            if trio.current_time() > began + seconds:
                await startup.look()
                limit = f"after {duration_text(seconds)} (--setup-timeout)"
                raise NotReady(f"{failure}: {startup.explain(problem)}, {limit}")
            if await startup.is_time_to_tell():
                say(self.passwords.hide_in_message(f"waiting: {startup.explain(problem)}"))
            if startup.is_hopeless and self._is_first:  # later, crashes may be a test's doing
                raise NotReady(f"{failure}: {startup.explain(problem)}, {HOPELESS}")
            await trio.sleep(POLL_SECONDS)
