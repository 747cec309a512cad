"""The credentials that authenticate a client's requests."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any, Final

import trio

from raftkv.errors import AuthNotEnabled, AuthOldRevision, InvalidAuthToken, UserEmpty

FORWARDED_TOKEN: Final[ContextVar[str | None]] = ContextVar("forwarded token", default=None)
"""In a task that serves somebody else's request: the token to use in place of the client's own."""

NEEDS_LOGIN: Final = (UserEmpty.code, InvalidAuthToken.code, AuthOldRevision.code)


class Login:
    """A client's user and token.

    It logs in only when a member asks for that, so a client with a password also works while the
    store has no users.
    """

    def __init__(self, user: str | None = None, password: str = "") -> None:
        """Set the user. None uses the client certificate's name, and "" is anonymous."""
        self.user = user
        self._password = password
        self._token = None if user is None else ""
        self._renewing = trio.Lock()

    def token(self) -> str | None:
        """The token for a request of the current task."""
        forwarded = FORWARDED_TOKEN.get()
        return self._token if forwarded is None else forwarded

    async def renew(
        self, refused: str | None, ask: Callable[[tuple[Any, ...]], Awaitable[Any]]
    ) -> None:
        """Replace a token that was refused, unless another task has. Raises AuthFailed."""
        async with self._renewing:
            if self._token == refused:
                try:
                    (self._token,) = await ask(("authenticate", self.user, self._password))
                except AuthNotEnabled:
                    self._token = ""
