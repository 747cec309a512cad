"""Users, as authenticators name them. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple


class User(NamedTuple):
    """An authenticated user. Authenticators set `extra`; reviews show it."""

    name: str
    uid: str = ""
    groups: tuple[str, ...] = ()
    extra: Mapping[str, tuple[str, ...]] = {}


ANONYMOUS = User("system:anonymous", "", ("system:unauthenticated",))
SERVER = User("system:apiserver", "", ("system:masters",))
