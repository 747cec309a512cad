"""Redacts credentials from bug reports (pure).

Objects lose the fields in which users put free text. All text then loses what looks like a
credential, and every value that is known to be one.
"""

from __future__ import annotations

import base64
import contextlib
import json
import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from k8slite.api.meta import Obj

REDACTED: Final = "[redacted]"
SECRET_BYTES_MIN: Final = 6
"""The least length of a secret that is removed by value. Shorter ones would match all over."""
PATTERNS: Final = (
    rb"()-----BEGIN [A-Z ]*PRIVATE KEY-----(?:[\w+/=\s:,]|\\[rn])*(?:-----END [A-Z ]*-----)?",
    rb"()\beyJ[\w-]{8,}\.[\w-]+\.[\w-]*",  # JSON web tokens
    rb'("store_argument": ")(?:[^"\\]|\\.)+',
    rb"(\b(?:Bearer|Basic) )[\w.~+/=-]{8,}",
    rb"(://)[^/\s:@\"]+:[^/\s@\"]+(?=@)",  # user and password in a URL
    rb"(?i)((?:password|passwd|token|api[_-]?key|signature)=)[^\s&\"\\]+",
)
"""The patterns of credentials. The first group of a match is kept, and the rest is removed."""
USER_TEXT: Final = frozenset(
    ("annotations", "args", "command", "httpHeaders", "options", "parameters", "volumeAttributes")
)
PUBLIC: Final = ("ca.crt", "tls.crt", "namespace")
"""Keys of Secrets whose values are no secrets."""


class Redactor:
    def __init__(self, secrets: Iterable[bytes]) -> None:
        forms = {form for secret in secrets for form in _forms(secret)}
        long = (form for form in forms if len(form) >= SECRET_BYTES_MIN)
        self._known = sorted(long, key=len, reverse=True)

    def clean(self, text: bytes) -> bytes:
        for secret in self._known:
            text = text.replace(secret, REDACTED.encode())
        for pattern in PATTERNS:
            text = re.sub(pattern, rb"\1" + REDACTED.encode(), text)
        return text

    def clean_json(self, value: Any) -> Any:
        """Clean each string, so that the document stays valid whatever a secret looks like."""
        if isinstance(value, dict):
            return {key: self.clean_json(each) for key, each in value.items()}
        if isinstance(value, list):
            return [self.clean_json(each) for each in value]
        if isinstance(value, str):
            return self.clean(value.encode(errors="replace")).decode(errors="replace")
        return value


def _forms(secret: bytes) -> Iterator[bytes]:
    """Yield the encodings in which a secret may appear in a log."""
    if len(secret.strip()) >= SECRET_BYTES_MIN:
        yield secret.strip()
        yield base64.b64encode(secret)
        yield json.dumps(secret.strip().decode(errors="replace"), ensure_ascii=False)[1:-1].encode()


def secret_values(secret: Obj) -> Iterator[bytes]:
    """The confidential values of a Secret."""
    for key, value in (secret.get("data") or {}).items():
        if key not in PUBLIC:
            with contextlib.suppress(ValueError):
                yield base64.b64decode(value)


def without_user_text(value: Any, field: str = "") -> Any:
    """An object without values of environment variables, commands, annotations and the like."""
    if field in USER_TEXT:
        return REDACTED
    if isinstance(value, list):
        return [without_user_text(each, field) for each in value]
    if not isinstance(value, dict):
        return value
    hidden = {"env": "value", "terminated": "message"}.get(field)
    return {
        key: REDACTED if key == hidden else without_user_text(each, key)
        for key, each in value.items()
        if key != "managedFields"
    }
