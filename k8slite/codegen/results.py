"""Records the output of a benchmark with its command and machine, and shows it in pages."""

from __future__ import annotations

import datetime
import json
import os
import platform
import re
import shlex
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Final

__all__ = ["record", "with_results"]

VERSION: Final = 1
BLOCK: Final = re.compile(
    r"(<!-- result: ([\w-]+)(?: without (?P<rows>[^\n]+))? -->\n).*?(?P<end><!-- end -->)",
    re.DOTALL,
)
TARGET_COLUMN: Final = re.compile(r" {2,}(?:TARGET|MET)\b")
TARGET_LINE: Final = re.compile(r": (?:met|missed); load ")


def record(file: Path, command: Sequence[str]) -> None:
    """Run a command and keep what it prints. Raises OSError, or ValueError if it prints nothing."""
    load = os.getloadavg()[0]
    ran = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if not ran.stdout.strip():  # The exit code does not tell: it is also 1 for a missed target.
        raise ValueError(f"{shlex.join(command)} printed no result, so {file} stays as it is")
    result = {
        "version": VERSION,
        "command": shlex.join(command),
        "date": datetime.date.today().isoformat(),
        "machine": _machine(),
        "load_before": round(load, 1),
        "output": ran.stdout.rstrip().split("\n"),
    }
    file.parent.mkdir(exist_ok=True)
    file.write_text(json.dumps(result, indent=1) + "\n")


def _machine() -> str:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    gigabytes = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    return (
        f"{os.cpu_count()} cores ({model[1] if model else platform.machine()}), "
        f"{gigabytes:.0f} GiB, Linux {'.'.join(platform.release().split('.')[:2])}, "
        f"Python {platform.python_version()}"
    )


def with_results(page: str, directory: Path) -> str:
    """The page with the recorded result between each `<!-- result: NAME -->` and `<!-- end -->`.

    `<!-- result: NAME without EXPRESSION -->` leaves out the rows in which that is found.
    """

    def block(found: re.Match[str]) -> str:
        result = json.loads((directory / f"{found[2]}.json").read_text())
        output = _without_targets(result["output"])
        if found["rows"]:
            output = [line for line in output if not re.search(found["rows"], line)]
        lines = ["```text", f"$ {result['command']}", *output, "```"]
        lines.append(f"<sub>{result['machine']}; load {result['load_before']} before.</sub>\n")
        return found[1] + "\n".join(lines) + found["end"]

    return BLOCK.sub(block, page)


def _without_targets(output: Sequence[str]) -> list[str]:
    """The measurements alone. The columns of targets are aligned to the right."""
    lines, columns = [], list[re.Match[str]]()
    for line in (each for each in output if not TARGET_LINE.search(each)):
        columns = columns or list(TARGET_COLUMN.finditer(line))
        cut = {at for column in columns for at in range(*column.span())}
        lines.append("".join(each for at, each in enumerate(line) if at not in cut).rstrip())
    return lines
