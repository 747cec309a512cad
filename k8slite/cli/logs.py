"""`k8slite logs`: show component logs, or export them for a bug report."""

from __future__ import annotations

import argparse
import contextlib
import json
import sys
import time
from collections import deque
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Any, Final

from k8slite.cli.common import add_command, add_name, add_output, existing, note_if_stopped
from k8slite.cli.output import CommandFailed, print_json
from k8slite.cli.status import leads, read_status
from k8slite.cli.version import own_version
from k8slite.cluster.processes.log_reading import Line, Logs
from k8slite.cluster.settings.spec import CONTROL_ROLES, LEADERS
from k8slite.cluster.state.layout import Layout, NoSuchCluster, find
from raftkv.base.cli.colour import colour
from raftkv.base.cli.parser import UsageError
from raftkv.base.words import pluralize

FOLLOW_SECONDS: Final = 0.2
LEVEL_COLOURS: Final = {"warning": "yellow", "error": "red", "critical": "red"}

LOGS: Final = """\
Show component logs, merged by time. A TARGET is

  raftkv-1, apiserver-2, supervisor ...   a component, by its name in `k8slite status`
  raft-leader, scheduler-leader, controller-manager-leader   the current leader
  node-1, control-plane-2                 the components of a node or of one control plane
  raftkv, apiserver, kubelet ...          all components of that kind
  control-plane, all                      all control planes; everything

With -o json each line is an object with time, level, component, logger, message, and any error.
For pod logs, use `kubectl logs`.
"""
EXAMPLES: Final = """\
examples:
  k8slite logs raftkv -f | grep election     why the store elects leaders
  k8slite logs node-1 scheduler-leader --tail 50
  k8slite logs --export report               everything for a bug report, without secrets
"""


def add_commands(commands: Any) -> None:
    logs = add_name(add_command(commands, "logs", "show component logs", _logs, LOGS))
    logs.epilog = EXAMPLES
    logs.set_defaults(refuse=logs.error)
    logs.add_argument(
        "targets", metavar="TARGET", nargs="*", help="a component or group, such as apiserver-1"
    )
    logs.add_argument("-f", "--follow", action="store_true", help="keep printing new lines")
    logs.add_argument("--tail", type=int, metavar="N", help="print only the last N lines")
    logs.add_argument(
        "--export",
        type=Path,
        metavar="DIR",
        help="write all logs, the status, versions and the state of workloads into a directory; "
        "keys, tokens and Secrets are left out",
    )
    add_output(logs)


def _logs(arguments: argparse.Namespace) -> int:
    if arguments.export is None and not arguments.targets:
        arguments.refuse("give a TARGET, such as apiserver-1, raft-leader or all; or --export DIR")
    layout = find(arguments.name)
    if not layout.is_ours():  # of a failed start only the logs are left
        layout = existing(arguments.name)
    note_if_stopped(arguments.name)
    if arguments.export is not None:
        return _export(arguments, layout)
    there = sorted(path.stem for path in layout.logs.glob("*.log"))
    numbered = {}
    with contextlib.suppress(NoSuchCluster):  # nodes may have names of their own
        spec, _ = layout.read()
        numbered = {spec.node_name(number): f"node-{number}" for number in spec.node_numbers}
    targets = [numbered.get(target, target) for target in arguments.targets]
    found = (name for target in targets for name in _resolve(target, there, arguments.name))
    names = list(dict.fromkeys(found))
    if arguments.tail is not None and arguments.tail < 0:
        raise UsageError(f"--tail {arguments.tail}: must not be negative")
    is_plain = len(names) == 1 and names == arguments.targets
    width = 0 if is_plain else max(map(len, names))
    with Logs([layout.log(name) for name in names]) as logs:
        lines: Iterable[Line] = logs.existing(complete=arguments.follow)
        for line in lines if arguments.tail is None else deque(lines, arguments.tail):
            _print_record(line, arguments.output, width)
        if not arguments.follow:
            return 0
        with contextlib.suppress(KeyboardInterrupt):
            while True:
                sys.stdout.flush()
                time.sleep(FOLLOW_SECONDS)
                for line in logs.new():
                    _print_record(line, arguments.output, width)
    return 130


def _resolve(target: str, there: Collection[str], cluster: str) -> list[str]:
    """Select a target's logs from the available names in `there`. Raises CommandFailed."""
    if target in there:
        return [target]
    if target in LEADERS:
        return [_leader(target, cluster)]
    names = [name for name in there if target in _groups_of(name)]
    if not names and target.startswith("node-") and "fleet-1" in there:
        return ["fleet-1"]  # all fake nodes are one process
    if not names:
        groups = sorted({group for name in there for group in _groups_of(name)})
        raise CommandFailed(
            f"there is no log of {target!r}; there are {', '.join(there) or 'none yet'}"
            + (f"; and {', '.join([*LEADERS, *groups])}" if there else "")
        )
    return names


def _groups_of(log: str) -> list[str]:
    """The targets that include a log. Audit logs must be asked for by name."""
    role, _, number = log.rpartition("-")
    if not number.isdigit():
        return [] if number == "audit" else ["all"]
    if role in CONTROL_ROLES:
        return ["all", role, "control-plane", f"control-plane-{number}"]
    return ["all", role, *([] if role == "fleet" else [f"node-{number}"])]


def _leader(target: str, cluster: str) -> str:
    """The component that leads now. Raises CommandFailed."""
    role = LEADERS[target]
    rows: dict[str, dict[str, Any]] = read_status(cluster).get("components", {})
    terms = {
        name: row["status"].get("term") or row["status"].get("transitions") or 0
        for name, row in rows.items()
        if row["role"] == role and leads(row)
    }
    if not terms:
        raise CommandFailed(
            f"there is no {target} now: no running {role} leads; for the logs of all of them use "
            f"`k8slite logs {role}`"
        )
    return max(terms, key=terms.__getitem__)


def _print_record(line: Line, output: str, width: int) -> None:
    """Print a line, even if it is not a record, such as a stack trace.

    `width`: of the column with the log's name; 0 for none.
    """
    text = line.text.decode(errors="replace").rstrip("\n")
    source = f"{line.log:{width}} " if width else ""
    try:
        record = json.loads(text)
        if output == "json":
            print(text)
            return
        level = record["level"]
        words = f"{record['time']} {source}{level:7} {record['logger']}: {record['message']}"
    except (ValueError, LookupError, TypeError):
        known = {"time": line.time.decode(errors="replace"), "component": line.log} if width else {}
        print(json.dumps({**known, "message": text}) if output == "json" else source + text)
        return
    print(colour(words, LEVEL_COLOURS[level]) if level in LEVEL_COLOURS else words)
    if record.get("error"):
        print(record["error"])


def _export(arguments: argparse.Namespace, layout: Layout) -> int:
    from k8slite.cluster.export import CannotExport, export

    if arguments.targets or arguments.follow or arguments.tail is not None:
        raise UsageError("--export writes all logs in full: it takes no TARGET, --follow or --tail")
    status = read_status(arguments.name, memory=True) if layout.exists() else {}
    try:
        files, missing = export(layout, status, own_version(), arguments.export)
    except CannotExport as error:
        raise CommandFailed(str(error)) from error
    if arguments.output == "json":
        print_json({"dir": str(arguments.export), "files": files, "missing": missing})
        return 0
    for words in missing:
        sys.stderr.write(f"note: {words}\n")
    print(f"Wrote {pluralize(len(files), 'file')} to {arguments.export}, without keys and Secrets.")
    return 0
