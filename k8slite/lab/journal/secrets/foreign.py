"""Redacts a program's text where it enters one of our sentences.

Afterwards nobody can tell the two apart, and a password such as `primary` would either show in
the quotation or garble the sentence.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from typing import Any, Final

from k8slite.lab.journal.secrets.hiding import Passwords

_PASSWORDS: Final = ContextVar[Passwords | None]("passwords", default=None)
OUTPUT_FOLLOWS: Final = re.compile(
    r"probe (?:failed|errored|warning): (?!(?:Get|dial|HTTP probe|timeout:|command timed|service) )"
    r"|denied the request: |, message: "
)
"""Matches the end of our part of an Event that quotes a probe, a webhook or a hook."""


@contextlib.contextmanager
def redacting(passwords: Passwords) -> Iterator[None]:
    """Let `redacted` use these passwords in the block, and in the tasks that it starts."""
    token = _PASSWORDS.set(passwords)
    try:
        yield
    finally:
        _PASSWORDS.reset(token)


def redacted(text: str) -> str:
    """Return a program's text without passwords. Decide on the text first, and then quote this."""
    passwords = _PASSWORDS.get()
    return text if passwords is None else passwords.hide(text)


def redacted_event(event: Mapping[str, Any]) -> str:
    """Return an Event's message. Checkers read the part that our components have worded."""
    message = str(event.get("message", ""))
    start = found.end() if (found := OUTPUT_FOLLOWS.search(message)) else len(message)
    return message[:start] + redacted(message[start:])
