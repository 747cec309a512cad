"""Tells words from passwords, by their shape and by a few fixed lists. Pure."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

_WORD: Final = r"(?:[A-Z]?[a-z]{1,15}|[A-Z]{1,15}|(?:[A-Z][a-z]{2,}){2,})"
WORDS: Final = re.compile(rf"{_WORD}(?:[ _-]{_WORD})*")
UNPRONOUNCEABLE: Final = re.compile(r"(?i)[b-df-hj-np-tv-xz]{6}")
COMPLAINT: Final = re.compile(
    r"(?i:bad|can(?:not|'t)?|changed|connection|context|could|denied|dial|disabled|does|empty"
    r"|enabled|error|exit|expired|failed|forbidden|illegal|inappropriate|incorrect|invalid"
    r"|malformed|mismatch|missing|ok|open|operation|permission|read|refreshed|rejected|required"
    r"|resource|revoked|rpc|secrets?|signature|timed|timeout|too|try|unable|unauthorized|unexpected"
    r"|unknown|unset|updated|valid|wrong)|EOF|Get|Post|i/o"
    r"|auth(?:entication|orization)?|done|file|found|header|tokens?|[a-z]{3,}ed|[a-z]{4,}ing"
)
"""Matches the first word of an error or a state, as in `could not read password: EOF`."""
PUBLIC_TOKEN: Final = re.compile(
    r"(?:(?<![a-z])|(?=(?-i:[A-Z][a-z])))"  # at the start of a word, unlike `min` in `admin`
    r"(?:fenc(?:e|ing)|lock|lease|epoch|(?:next)?page|next|continu(?:e|ation)|resume|sync"
    r"|idempotency|cancell?ation|unexpected|initial(?:[-_]cluster)?|start|end|min|max)"
    r"[-_. ]?token\W*$",
    re.IGNORECASE,
)
"""Matches the end of a text that names a token which grants no access."""
COMMON_SETTINGS: Final = frozenset((
    "database", "development", "keycloak", "operator", "postgres", "postgresql", "production",
    "rabbitmq", "readonly", "replication", "replicator", "required", "sentinel", "standalone",
))  # fmt: skip
"""The longer words that Secrets commonly have as the name of a user, a database or a mode."""


@lru_cache(maxsize=4096)
def is_wording(value: str) -> bool:
    """Whether a value consists only of words, so that a sentence may contain it by chance."""
    return bool(WORDS.fullmatch(value := value.strip())) and not UNPRONOUNCEABLE.search(value)


def is_common_setting(value: str) -> bool:
    """Whether a value is a short or well-known word, such as `admin`, `disable` or `postgres`."""
    return value.lower() in COMMON_SETTINGS or (len(value) < 8 and is_wording(value))


def is_generated(value: str) -> bool:
    """Whether a value looks like a generated key: one long word that mixes letters and digits."""
    is_one_word = re.fullmatch(r"(?:base64:)?[\w+/=-]{12,}", value) and not value.startswith("/")
    return bool(is_one_word) and len(re.findall(r"[A-Za-z]\d+(?=[A-Za-z])", value)) >= 2
