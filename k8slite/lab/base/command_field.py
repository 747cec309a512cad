"""The scenario field types for user commands and their environment (pure)."""

from __future__ import annotations

import json
import re
import shlex
from typing import Any, Final, TypeAlias

from k8slite.grammar.fields import TEXT, Invalid, Type, at, list_of, mapping

Command: TypeAlias = str | tuple[str, ...]
"""A line for the shell, or a program with its arguments."""

NOT_SIMULATED: Final = "a command runs in real time, so it cannot be part of a simulation"
_WORDS: Final = list_of(TEXT, at_least=1)


def _read(value: Any) -> Command:
    command: Command = (_WORDS if isinstance(value, list | tuple) else TEXT).read(value)
    if not "".join(command).strip():
        raise Invalid("the command is empty")
    return command


COMMAND: Final = Type(
    _read,
    {"anyOf": [TEXT.schema, _WORDS.schema]},
    lambda command: command if isinstance(command, str) else list(command),
)


def arguments_of(command: Command) -> list[str]:
    """The program and its arguments."""
    return ["/bin/sh", "-c", command] if isinstance(command, str) else list(command)


def command_text(command: Command) -> str:
    """The command as one would type it."""
    return command.strip() if isinstance(command, str) else shlex.join(command)


def _read_environment(value: Any) -> tuple[tuple[str, str], ...]:
    pairs = []
    for name, each in mapping(value).items():
        with at(name):
            if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", str(name)):
                raise Invalid("a variable name may contain only letters, digits and underscores")
            text = json.dumps(each) if isinstance(each, int | float) else TEXT.read(each)
        pairs.append((str(name), text))
    return tuple(pairs)


_VALUE: Final = {"type": ["string", "number", "boolean"]}
ENVIRONMENT: Final = Type(
    _read_environment, {"type": ["object", "null"], "additionalProperties": _VALUE}, dict
)
