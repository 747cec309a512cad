"""Record the published benchmark tables, and update the pages that show them.

Run it at the top of a clean checkout. Without names, it records each table that has no result from
this code, machine and peer yet, so running it again resumes a recording.
The exit code is 1 if a table could not be recorded.
"""

from __future__ import annotations

import argparse
import datetime
import json
import shlex
import signal
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import attrs

from bench.record import monitor, usage, versions
from bench.record.tables import TABLES, Json, Table
from k8slite.codegen import results
from raftkv.base.atomic_files import write_file
from raftkv.base.cli.parser import seconds
from raftkv.base.python import module_command
from raftkv.base.version import VERSION
from raftkv.bench.processes import BenchFailed

RESULTS: Final = Path("bench/results")
SCRATCH: Final = Path("build/figures")
MODULES: Final = {"k8slite": "k8slite.cli.main", "raftkv": "raftkv.cli"}
ATTEMPTS: Final = 2
TIMEOUT_FACTOR: Final = 3


def _percent(text: str) -> float:
    number = text.removesuffix("%")
    if not (number.replace(".", "", 1).isdecimal() and 0 < float(number) <= 100):
        raise argparse.ArgumentTypeError(f"{text!r} is not a percentage above 0 and up to 100")
    return float(number) / 100


def _options(words: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.record", description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", metavar="NAME", help=f"record these tables again: {', '.join(TABLES)}")
    add(
        "--tolerance",
        type=_percent,
        default="5",
        metavar="PERCENT",
        help="share of the CPU time that other work and steal time may take (default: %(default)s)",
    )
    add(
        "--wait",
        type=seconds,
        default="2m",
        metavar="TIME",
        help="how long to wait for idle CPUs before each table (default: %(default)s)",
    )
    add("--trial", action="store_true", help="print short runs, even if busy, and publish nothing")
    options = parser.parse_args(words)
    if unknown := [name for name in options.names if name not in TABLES]:
        parser.error(f"there is no table {unknown[0]!r}; choose from {', '.join(TABLES)}")
    if not Path("bench/README.md").exists():
        parser.error("run this at the top of a checkout")
    return options


def _say(name: str, message: str) -> None:
    print(f"{name}: {message}", flush=True)


def _conditions(table: Table, programs: Mapping[str, str], is_trial: bool) -> Json:
    """Describe a run. A result with the same conditions need not be recorded again."""
    return {
        "version": results.VERSION_MONITORED,
        "command": f"{table.command} {table.trial}" if is_trial else table.command,
        "k8slite": VERSION,
        "source": versions.source_digest(),
        "peers": list(dict.fromkeys(f"{_project(p)} {programs[p]}" for p in table.programs)),
        "machine": results.machine(),
    }


def _project(program: str) -> str:
    return "Kubernetes" if program.startswith("kube") else program


def _is_recorded(name: str, conditions: Json) -> bool:
    try:
        recorded: Json = json.loads((RESULTS / f"{name}.json").read_text())
    except (FileNotFoundError, ValueError):
        return False
    return conditions.items() <= recorded.items()


def _result(table: Table, ran: monitor.Run) -> Json:
    """Read the figures from a benchmark's output. Raises BenchFailed."""
    if ran.code not in table.exit_codes or not ran.output.strip():
        raise BenchFailed(f"the benchmark failed with exit code {ran.code}")
    try:
        data = json.loads(ran.output)
        return {
            "date": datetime.date.today().isoformat(),
            "disturbance": {key: round(v, 4) for key, v in ran.disturbance._asdict().items()},
            "comparisons": [attrs.asdict(each) for each in table.compare(data)],
            "output": table.show(data).splitlines(),
        }
    except (LookupError, TypeError, ValueError) as error:
        raise BenchFailed(f"the benchmark's output is unusable: {error!r}") from None


def _write(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    write_file(file, text.encode(), sync=False)


def _record(name: str, conditions: Json, options: argparse.Namespace) -> None:
    """Measure one table, and publish it unless it was disturbed. Raises BenchFailed, OSError."""
    table = TABLES[name]
    say = partial(_say, name)
    program, *flags = shlex.split(conditions["command"])
    command = module_command(MODULES[program], *flags, "-o", "json")
    for _ in range(ATTEMPTS):
        if not options.trial:
            usage.wait_until_idle(options.tolerance, options.wait, say)
        say(f"running {conditions['command']}")
        ran = monitor.run(command, TIMEOUT_FACTOR * table.seconds)
        say(f"took {ran.seconds:.0f} s; {ran.disturbance}")
        _write(SCRATCH / f"{name}.out", ran.output)
        result = conditions | _result(table, ran)
        if options.trial:
            print(*results.shown(result), sep="\n", flush=True)
            return
        text = json.dumps(result, indent=1) + "\n"
        if not ran.disturbance.exceeds(options.tolerance):
            versions.check_committed()
            if versions.source_digest() != conditions["source"]:
                raise BenchFailed("the code has changed since the recording began")
            _write(RESULTS / f"{name}.json", text)
            return
        _write(SCRATCH / f"{name}.json", text)
        say(f"disturbed, so the result is only kept in {SCRATCH / name}.json")
    raise BenchFailed("every attempt was disturbed; stop other work, or raise --tolerance")


def _plan(options: argparse.Namespace) -> dict[str, Json]:
    """Check all requirements, and return the conditions of each table that is to be recorded."""
    tables = {name: TABLES[name] for name in options.names or TABLES}
    versions.check_installed()
    if not options.trial:
        versions.check_committed()
    programs = versions.select_programs(p for table in tables.values() for p in table.programs)
    if "etcd" in programs:
        versions.put_etcd_on_path(SCRATCH / "bin")
    plan = {}
    for name, table in tables.items():
        conditions = _conditions(table, programs, options.trial)
        if not options.names and _is_recorded(name, conditions):
            _say(name, "already recorded")
        else:
            table.check_requirements()
            plan[name] = conditions
    return plan


def _record_all(options: argparse.Namespace) -> None:
    plan = _plan(options)
    failed = []
    try:
        for name, conditions in plan.items():
            try:
                _record(name, conditions, options)
            except (BenchFailed, OSError) as error:
                _say(name, f"FAILED: {error}")
                failed.append(name)
    finally:
        if not options.trial:
            for page, text in results.pages_with_results(Path()).items():
                if text != page.read_text():
                    _write(page, text)
                    _say(str(page), "updated")
    if failed:
        raise BenchFailed(f"not recorded: {' '.join(failed)}")


def main(words: Sequence[str] | None = None) -> int:
    try:
        _record_all(_options(words))
    except (BenchFailed, OSError, ValueError) as error:
        sys.stderr.write(f"error: {error}\n")
        return 1
    except KeyboardInterrupt:
        sys.stderr.write("Interrupted. Run the command again to resume.\n")
        return 130
    return 0


if __name__ == "__main__":
    # A background job ignores SIGINT, and the benchmarks would inherit that.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    sys.exit(main())
