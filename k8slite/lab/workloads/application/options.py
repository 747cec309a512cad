"""A load's `client` option, which selects the program that talks to the application."""

from __future__ import annotations

import json
import re
from typing import Any, Final

import attrs

from k8slite.grammar.fields import BOOLEAN, TEXT, Invalid, at, choice, option, record
from k8slite.lab.base.command_field import COMMAND, ENVIRONMENT, Command, arguments_of
from k8slite.lab.engines import engine_named
from k8slite.lab.engines.interface import Engine
from k8slite.lab.workloads.clients import READY_MADE, command_of
from k8slite.lab.workloads.clients.settings import check_settings


@attrs.frozen(kw_only=True)
class ClientProgram:
    """A program that reads operations and writes answers: by one of run, image and use."""

    run: Command = option(
        COMMAND, "a program on the host: a shell command, or a list of arguments", ""
    )
    image: str = option(TEXT, "an image", "")
    command: Command = option(
        COMMAND, "the command to run in the image (default: the image's command)", ""
    )
    use: str = option(choice(*READY_MADE), "a ready-made client", "")
    env: tuple[tuple[str, str], ...] = option(
        ENVIRONMENT, "extra environment variables for the client", ()
    )
    reconnects: bool = option(
        BOOLEAN,
        "the client drops its connection after an `info` result, so it need not be restarted",
        False,
    )

    def __attrs_post_init__(self) -> None:
        if sum(map(bool, (self.run, self.image, self.use))) != 1:
            raise Invalid("give exactly one of run, image and use")
        if self.command and not self.image:
            raise Invalid("applies only to an image; `run` has the whole command", "command")
        if self.use:
            with at("env"):
                check_settings(READY_MADE[self.use].engine, dict(self.env))

    @property
    def engine(self) -> Engine:
        """The engine of a ready-made client. Nothing is known about that of another program."""
        return engine_named(READY_MADE[self.use].engine if self.use else "")

    @property
    def arguments(self) -> list[str]:
        """The client's command; empty for the image's own. Raises Invalid without its library."""
        command = command_of(self.use) if self.use else self.run or self.command
        return arguments_of(command) if command else []


_RECORD: Final = record(ClientProgram, short="use")


def _read(value: Any) -> Any:
    if isinstance(value, str) and not re.fullmatch(r"[-\w]+", value):
        raise Invalid(f"a program of your own is written as {{run: {json.dumps(value)}}}")
    return _RECORD.read(value)


CLIENT: Final = attrs.evolve(_RECORD, read=_read)
