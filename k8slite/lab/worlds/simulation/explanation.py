"""Explains a failed simulation: the errors of the user's programs, the faults, the replay."""

from __future__ import annotations

import collections
import logging
import os
import shlex
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import k8slite
import netsim
import raftkv
from k8slite.lab.worlds.simulation.components import Components
from netsim.life import CURRENT_LIFE

SEED_VARIABLE: Final = "K8SLITE_SEED"
ERRORS_SHOWN: Final = 5
TEXT_MAX: Final = 400
OWN_CODE: Final = tuple(
    os.path.dirname(str(m.__file__)) + os.sep for m in (k8slite, netsim, raftkv)
)


def chosen_seed(seed: int) -> int:
    """The seed in the environment, which replays a failure, or else the given one."""
    text = os.environ.get(SEED_VARIABLE, "").strip()
    try:
        return int(text) if text else seed
    except ValueError:
        raise ValueError(f"{SEED_VARIABLE}={text}: must be a whole number") from None


def replay_command(seed: int) -> str:
    """The command that runs this test or script again with this seed; "" at a Python prompt."""
    if test := os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" ")[0]:
        words = ["pytest", test]
    elif sys.argv[0] not in ("", "-"):
        words = [Path(sys.executable).name, *sys.orig_argv[1:]]
    else:
        return ""
    return f"{SEED_VARIABLE}={seed} {shlex.join(words)}"


class Explanation(logging.Handler):
    """Collects the warnings and errors that the user's programs log."""

    def __init__(self, components: Components) -> None:
        super().__init__(logging.WARNING)
        self._components = components
        self._logged: dict[str, collections.deque[tuple[float, str]]] = {}

    def emit(self, record: logging.LogRecord) -> None:
        life = CURRENT_LIFE.get()
        process = self._components.processes.get(life.machine.name) if life is not None else None
        if process is not None and process.role == "host":
            text = f"logged {record.levelname.lower()}: {record.getMessage()}"
            if record.exc_info and record.exc_info[1] is not None:
                text += f": {_described(record.exc_info[1])}"
            kept = self._logged.setdefault(process.name, collections.deque(maxlen=ERRORS_SHOWN))
            kept.append((self._components.world.time(), text))

    def lines(self) -> list[str]:
        """The explanation, as lines."""
        world, lines = self._components.world, []
        for program in self._components.of_role("host"):
            errors = [(at, f"ended with {_described(error)}") for at, error in program.errors]
            errors = sorted([*self._logged.get(program.name, ()), *errors])[-ERRORS_SHOWN:]
            times = "once" if program.starts == 1 else f"{program.starts} times"
            head = f"{program.name} was started {times}"
            lines.append(f"{head}; its last errors:" if errors else f"{head}, and had no error.")
            lines += [f"{at:9.3f} s  {text[:TEXT_MAX]}" for at, text in errors]
        if events := world.last_events():
            lines += ["The last faults and crashes:", *events]
        if command := replay_command(world.seed):
            lines.append(f"Replay: {command}")
        return lines


def _described(error: BaseException) -> str:
    """An error in one line, with the last place in the user's code that it passed."""
    frames = traceback.extract_tb(error.__traceback__)
    outside = (*OWN_CODE, os.path.dirname(os.__file__))
    own = [f for f in frames if not f.filename.startswith(outside) and "/trio/" not in f.filename]
    place = f" (at {Path(own[-1].filename).name}:{own[-1].lineno})" if own else ""
    return f"{type(error).__name__}: {error}{place}"


@contextmanager
def open_explanation(components: Components) -> Iterator[Explanation]:
    """Collect during the block, and let the world add the explanation to its errors."""
    explanation = Explanation(components)
    components.world.explain = explanation.lines
    logging.getLogger().addHandler(explanation)
    try:
        yield explanation
    finally:
        logging.getLogger().removeHandler(explanation)
