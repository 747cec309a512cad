"""Built-in clients for the databases that users test.

Each is a program that imports nothing of k8slite, so that a copy of it runs anywhere. That is why
they repeat the loop that reads operations.
"""

from __future__ import annotations

import importlib.util
import sys
from pathlib import Path
from typing import Final

import attrs

from k8slite.grammar.fields import Invalid
from k8slite.lab.engines import ENGINES

TEMPLATE: Final = Path(__file__).resolve().with_name("template.py")
"""The client from which users start for a store that has no built-in one."""


@attrs.frozen
class ReadyMade:
    """A client program that ships, with the `library` it imports and that one's pip `package`."""

    file: str
    library: str
    package: str
    arguments: tuple[str, ...] = ()

    @property
    def engine(self) -> str:
        """The name of the engine whose protocol it speaks."""
        return self.file.removesuffix("_client.py")

    @property
    def path(self) -> Path:
        return Path(__file__).resolve().with_name(self.file)


READY_MADE: Final = dict(
    sorted(
        (name, ReadyMade(f"{engine.name}_client.py", engine.library, engine.package, arguments))
        for engine in ENGINES.values()
        for name, arguments in engine.clients.items()
    )
)


def command_of(name: str) -> tuple[str, ...]:
    """The command that starts a ready-made client. Raises Invalid if its library is missing."""
    client = READY_MADE[name]
    if importlib.util.find_spec(client.library) is None:
        raise Invalid(
            f"the client {name} needs the library {client.package}: "
            f"install it with `{sys.executable} -m pip install {client.package}`"
        )
    return (sys.executable, str(client.path), *client.arguments)
