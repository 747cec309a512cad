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
from typing import Any, Final

from k8slite.codegen.comparisons import Comparison, values_table

VERSION: Final = 1
VERSION_MONITORED: Final = 2
"""The format of `python -m bench.record`, which adds versions, disturbance and comparisons."""
NOT_RECORDED: Final = "Not recorded yet: run `make figures`."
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
        "machine": machine(),
        "load_before": round(load, 1),
        "output": ran.stdout.rstrip().split("\n"),
    }
    file.parent.mkdir(exist_ok=True)
    file.write_text(json.dumps(result, indent=1) + "\n")


def machine() -> str:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    gigabytes = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    return (
        f"{os.cpu_count()} cores ({model[1] if model else platform.machine()}), "
        f"{gigabytes:.0f} GiB, Linux {'.'.join(platform.release().split('.')[:2])}, "
        f"Python {platform.python_version()}"
    )


def pages_with_results(root: Path) -> dict[Path, str]:
    """Return the text of each page of a checkout, with the current results inserted."""
    pages = [root / "bench/README.md", *sorted(root.glob("docs/**/*.md"))]
    return {page: with_results(page.read_text(), root / "bench/results") for page in pages}


def with_results(page: str, directory: Path) -> str:
    """The page with the recorded result between each `<!-- result: NAME -->` and `<!-- end -->`.

    `<!-- result: NAME without EXPRESSION -->` leaves out the rows in which that is found.
    """
    results = {found[2]: _read(directory / f"{found[2]}.json") for found in BLOCK.finditer(page)}

    def block(found: re.Match[str]) -> str:
        result = results[found[2]]
        lines = shown(result, found["rows"]) if result else [NOT_RECORDED]
        return found[1] + "\n".join([*lines, found["end"]])

    return BLOCK.sub(block, page)


def _read(file: Path) -> dict[str, Any]:
    try:
        result: dict[str, Any] = json.loads(file.read_text())
    except FileNotFoundError:
        return {}
    except ValueError as error:
        raise ValueError(f"{file} is not JSON, so record it again: {error}") from None
    if result.get("version", VERSION) not in (VERSION, VERSION_MONITORED):
        raise ValueError(f"{file} has the unknown version {result['version']}; record it again")
    return result


def shown(result: dict[str, Any], without: str | None = None) -> list[str]:
    """Format a result and its caption as Markdown lines, except rows that match `without`."""

    def kept(lines: list[str]) -> list[str]:
        return [line for line in lines if not (without and re.search(without, line))]

    if comparisons := [Comparison(**each) for each in result.get("comparisons", ())]:
        table = kept([*values_table(result["peers"][0], comparisons), *result.get("output", ())])
        lines = ["```sh", result["command"], "```", "", *table, ""]
    else:
        output = kept(_without_targets(result["output"]))
        lines = ["```text", f"$ {result['command']}", *output, "```"]
    return [*lines, f"<sub>{_caption(result)}</sub>"]


def _caption(result: dict[str, Any]) -> str:
    if result.get("version", VERSION) == VERSION:
        return f"{result['machine']}; load {result['load_before']} before."
    programs = ", ".join([f"k8slite {result['k8slite']}", *result["peers"]])
    lost = result["disturbance"]
    return (
        f"{programs}; {result['machine']}; "
        f"other work {lost['others']:.1%} and steal time {lost['steal']:.1%} of the CPUs."
    )


def _without_targets(output: Sequence[str]) -> list[str]:
    """The measurements alone. The columns of targets are aligned to the right."""
    lines = []
    columns = list[re.Match[str]]()
    for line in (each for each in output if not TARGET_LINE.search(each)):
        columns = columns or list(TARGET_COLUMN.finditer(line))
        cut = {at for column in columns for at in range(*column.span())}
        lines.append("".join(each for at, each in enumerate(line) if at not in cut).rstrip())
    return lines
