"""The option --allow-egress, on command lines and in files (pure)."""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from typing import Any, Final

from k8slite.cluster.settings.option_types import joined
from k8slite.grammar.fields import BOOLEAN, TEXT, Invalid, Type
from k8slite.network.allowances import ALL, NONE, normalised

HELP: Final = (
    "let the cluster's pods and webhook calls reach other machines and this one's services: all, "
    "or only a list such as db.example.com:5432,*.example.org,10.0.0.0/8; may be repeated"
)


def with_destinations(before: str | None, added: str) -> str:
    """Return the option's value after one more flag. Raises ValueError."""
    return normalised(f"{before or NONE},{added or NONE}".split(","))


class AddDestinations(argparse.Action):
    """Adds to the option each time that the flag is given."""

    def __call__(self, parser: Any, namespace: Any, values: Any, option_string: Any = None) -> None:
        try:
            setattr(namespace, self.dest, with_destinations(getattr(namespace, self.dest), values))
        except ValueError as error:
            raise argparse.ArgumentError(self, str(error)) from None


ARGUMENT: Final[dict[str, Any]] = {
    "action": AddDestinations,
    "nargs": "?",
    "const": ALL,
    "metavar": "LIST",
}
"""The keywords for argparse's `add_argument`."""

_OPERAND: Final = re.compile(r"(?!-)[^:,]*(\.ya?ml|\.json|/[^/:,]*[a-z][^/:,]*)")


def keeping_operands(words: Sequence[str]) -> list[str]:
    """Keep a bare flag from taking a file or NAMESPACE/NAME after it for its list."""
    return [
        f"{word}={ALL}" if word == "--allow-egress" and _OPERAND.fullmatch(following) else word
        for word, following in zip(words, [*words[1:], ""], strict=False)
    ]


_LIST: Final = joined(TEXT)
_SWITCHES: Final = {"true": ALL, "yes": ALL, "on": ALL, "false": NONE, "no": NONE, "off": NONE}


def _read(value: Any) -> str:
    if isinstance(value, bool | str) and str(value).lower() in _SWITCHES:
        return _SWITCHES[str(value).lower()]
    try:
        return with_destinations(None, _LIST.read(value))
    except ValueError as error:
        raise Invalid(str(error)) from None


DESTINATIONS: Final = Type(
    _read,
    {"anyOf": [BOOLEAN.schema, *_LIST.schema["anyOf"]]},
    lambda text: text == ALL if text in (ALL, NONE) else _LIST.write(text),
)
"""True, false, or a list of destinations."""
