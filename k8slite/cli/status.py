"""`k8slite status | wait | list | kubeconfig`: the clusters and their state."""

from __future__ import annotations

import argparse
import contextlib
import json
import sys
import textwrap
import time
from typing import Any, Final

from humanize import naturalsize

from k8slite.api.values.duration import human_duration
from k8slite.cli.common import add_command, add_name, add_output, existing, note_if_stopped, pods_of
from k8slite.cli.output import CommandFailed, print_json, print_table
from k8slite.cluster.control_socket.running_code import why_outdated
from k8slite.cluster.forwarding.publishing import published, target_of
from k8slite.cluster.health.reasons import fault_words
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import NoSuchCluster, find, known
from raftkv.base.cli.colour import colour
from raftkv.base.cli.parser import UsageError
from raftkv.base.cli.private_output import make_output_private
from raftkv.base.words import pluralize

STOPPED: Final = 3
"""The exit code of `status` for a cluster that does not run."""

STATUS: Final = """\
Show a cluster's health, the reasons for it, and how many more store members can fail:

  healthy       everything runs, is in contact, and has a leader; all nodes can take pods
  degraded      the API works, but something else does not, such as DNS or a crash-looping process
  unavailable   the API cannot serve consistent reads and writes

A table of all processes follows: their state, who leads, why one has failed, and how much memory
each uses (PSS, which divides shared pages among the processes).

Exit code: 0 the cluster runs, 3 it is stopped, 1 it does not exist or does not answer. For an exit
code that depends on the health, use `k8slite wait --timeout 0`.
"""
WAIT: Final = """\
Wait until the cluster is healthy, as `k8slite status` reports it.

  k8slite chaos heal && k8slite wait
  k8slite wait --timeout 0           check only once

Exit code: 0 it is healthy, 1 it did not become healthy in time; the reasons are printed.
"""
KUBECONFIG: Final = """\
Print a self-contained admin kubeconfig, with embedded certificates.

  k8slite kubeconfig > k8slite.yaml
  kubectl --kubeconfig k8slite.yaml get nodes
"""
HEALTH_FIELDS: Final = ("health", "reasons", "members_may_fail", "members_to_repair")
HEALTH_COLOURS: Final = {"healthy": "green", "degraded": "yellow", "unavailable": "red"}
ANSWER_SECONDS: Final = 10.0
"""How long the supervisor may take. Its own limits for components add up to 6 s."""
APPEAR_SECONDS: Final = 2.0
WAIT_SECONDS: Final = 0.2
WATCH_SECONDS: Final = 1.0
CLEAR_SCREEN: Final = "\x1b[H\x1b[J"
STATE_COLOURS: Final = {
    "running": "green", "starting": "yellow", "paused": "yellow", "killed": "red", "crashed": "red",
}  # fmt: skip
FIGURES: Final = {
    "raftkv": ("term", "revision", "raft_applied"),
    "apiserver": ("revision", "requests"),
    "scheduler": ("leader", "transitions", "bound"),
    "controller-manager": ("leader", "transitions"),
    "kubelet": ("pods",),
    "fleet": ("nodes", "pods"),
    "proxy": ("ports", "syncs"),
}
"""What DETAILS shows of each role; `-o json` has all of it."""
WORDS_LENGTH: Final = 100
"""Characters of an error that are shown; `k8slite logs` has the rest."""
RECENT_SECONDS: Final = 120
"""For so long after a restart, its reason is shown."""
HEADINGS: Final = (
    "COMPONENT", "STATE", "LEADS", "PID", "RESTARTS", "AGE", "MEMORY", "DETAILS",
)  # fmt: skip


def add_commands(commands: Any) -> None:
    words = "show a cluster's health, components and leaders"
    status = add_output(add_name(add_command(commands, "status", words, _status, STATUS)))
    status.add_argument(
        "-w",
        "--watch",
        action="store_true",
        help="keep the status up to date; in a pipe or with -o json, print it after each change",
    )
    wait = add_name(add_command(commands, "wait", "wait until a cluster is healthy", _wait, WAIT))
    add_output(wait).add_argument(
        "--timeout",
        default="60s",
        metavar="TIME",
        help="how long to wait, such as 30s, 5m or inf (default: %(default)s)",
    )
    add_output(add_command(commands, "list", "list your clusters", _list))
    words = "print a kubeconfig for the cluster"
    add_name(add_command(commands, "kubeconfig", words, _kubeconfig, KUBECONFIG))


def read_status(
    name: str, *, memory: bool = False, seconds: float = ANSWER_SECONDS
) -> dict[str, Any]:
    """Read an existing cluster's status and health, even if it is stopped or unresponsive.

    It has `components` only if the supervisor has answered. Raises CommandFailed.
    """
    status = _ask_for_status(name, memory, seconds)
    outdated = why_outdated(find(name))
    if outdated:
        status["reasons"] = [outdated, *status["reasons"]]
        if status["health"] == "healthy":
            status["health"] = "degraded"
    return {**status, "code_changed": bool(outdated)}


def _ask_for_status(name: str, memory: bool, seconds: float) -> dict[str, Any]:
    from k8slite.cluster.control_socket import control
    from k8slite.cluster.control_socket.requests import Status
    from k8slite.cluster.health.verdict import UNAVAILABLE, Health, judge

    layout = existing(name)
    try:
        if layout.is_running():
            status = control.ask(layout.socket, Status(memory), seconds=seconds)
            # The supervisor of an earlier release gives no verdict.
            verdict = {} if "health" in status else judge(status).to_json()
            return {**verdict, **status, "running": True}
        reason = f"the cluster is stopped: `k8slite start --name {name}`"
    except (control.NotRunning, control.Refused) as error:
        reason = f"the supervisor does not answer: {error}"
    except TimeoutError:
        reason = (
            f"the supervisor does not answer: see `k8slite logs supervisor --name {name}`, or stop "
            f"the cluster with `k8slite stop --name {name}`"
        )
    health = Health(UNAVAILABLE, [reason]).to_json()
    return {**health, "name": name, "running": layout.is_running(), "dir": str(layout.root)}


def _status(arguments: argparse.Namespace) -> int:
    name = arguments.name
    if arguments.watch:
        return _watch(name, arguments.output)
    status = read_status(name, memory=True)
    is_silent = status["running"] and "components" not in status
    if arguments.output == "json":
        print_json(status)
    elif not is_silent:
        _print_status(status)
    if is_silent:
        raise CommandFailed(f"cluster {name!r} is unavailable: {status['reasons'][0]}")
    return 0 if status["running"] else STOPPED


def _watch(name: str, output: str) -> int:
    """Redraw the status on a terminal. Elsewhere, print it whenever it has changed."""
    redraws = output != "json" and sys.stdout.isatty()
    shown = None
    with contextlib.suppress(KeyboardInterrupt):
        while True:
            status = read_status(name, memory=redraws)
            if redraws:
                sys.stdout.write(CLEAR_SCREEN)
                _print_status(status)
            elif _essence(status) != shown:
                status = read_status(name, memory=True)
                shown = _essence(status)
                if output == "json":
                    print(json.dumps(status))
                else:
                    print(time.strftime("--- %Y-%m-%dT%H:%M:%SZ", time.gmtime()))
                    _print_status(status)
            sys.stdout.flush()
            time.sleep(WATCH_SECONDS)
    return 130


def _essence(status: dict[str, Any]) -> object:
    """Reduce a status to the fields that signal a real change, ignoring counters and ages."""
    rows = status.get("components", {}).items()
    states = [(name, row["state"], row["pid"], leads(row)) for name, row in rows]
    return status["health"], status["reasons"], status["members_may_fail"], states


def _wait(arguments: argparse.Namespace) -> int:
    from raftkv.base.duration import parse_seconds

    name = arguments.name
    try:
        timeout = parse_seconds(arguments.timeout)
    except ValueError as error:
        raise UsageError(f"--timeout: {error}") from error
    began = time.monotonic()
    # `k8slite up &` may not have made the directory yet.
    while not find(name).exists() and time.monotonic() - began < min(timeout, APPEAR_SECONDS):
        time.sleep(WAIT_SECONDS)
    told: list[str] = []
    while True:
        status = read_status(name)
        if status["code_changed"]:  # waiting would not help
            timeout = round(time.monotonic() - began)
            break
        left = began + timeout - time.monotonic()
        if status["health"] == "healthy" or left <= 0:
            break
        if sys.stderr.isatty() and status["reasons"] != told:
            told = status["reasons"]
            sys.stderr.write(colour(f"waiting: {'; '.join(told)}\n", "dim", sys.stderr))
        time.sleep(min(WAIT_SECONDS, left))
    if arguments.output == "json":
        print_json({field: status[field] for field in ("name", *HEALTH_FIELDS)})
    if status["health"] != "healthy":
        reasons = "".join(f"\n  {reason}" for reason in status["reasons"])
        raise CommandFailed(f"cluster {name!r} is {status['health']} after {timeout:g} s:{reasons}")
    if arguments.output != "json":
        print(f"Cluster {name!r} is healthy.")
    return 0


def _print_status(status: dict[str, Any]) -> None:
    name = status["name"]
    if not status["running"]:
        existing(name).read()  # to report a damaged configuration
        print(f"Cluster {name!r} is stopped. Start it with `k8slite start --name {name}`.")
        return
    health = colour(status["health"], HEALTH_COLOURS[status["health"]])
    if "components" not in status:
        print(f"Cluster {name!r}: {health}\n  {status['reasons'][0]}")
        return
    spec, place = status["spec"], status["place"]
    components: dict[str, dict[str, Any]] = status["components"]
    total = sum(row["memory"] for row in (*components.values(), *status["own"].values()))
    described = ClusterSpec.from_json(spec)
    server = described.endpoint or f"127.0.0.1:{place['port']}"
    print(
        f"Cluster {name!r}: {health}, https://{server}, {pods_of(described)}, "
        f"{spec['proxy']} proxy, {_memory(total)} in all"
    )
    for reason in status["reasons"]:
        print(f"  {reason}")
    if described.endpoint and not _accepts_connections(described.endpoint):
        print(f"  your endpoint {server} accepts no connections, so kubectl cannot reach the API")
    for port in published(described):
        print(f"Published: {port.listener} -> {target_of(port, described)}")
    if described.raft_members and status["health"] != "unavailable":
        print(_tolerance(status["members_may_fail"]))
    print()
    rows = [_row(component, row) for component, row in components.items()]
    rows += [
        (own, "running", "", row["pid"], 0, "", _memory(row["memory"]), "")
        for own, row in status["own"].items()
    ]
    print_table(HEADINGS, rows, colours={1: STATE_COLOURS})
    for words in dict.fromkeys(f"chaos: {fault_words(fault)}" for fault in status["faults"]):
        if words not in status["reasons"]:
            print(colour(words, "yellow"))


def _tolerance(may_fail: int) -> str:
    if not may_fail:
        return "The store cannot tolerate a member failure."
    return f"The store can tolerate {pluralize(may_fail, 'member failure')}."


def leads(row: dict[str, Any]) -> bool:
    """Whether a component says that it is the leader of its role."""
    return bool(row["status"].get("leading") or row["status"].get("role") == "leader")


def _row(component: str, row: dict[str, Any]) -> tuple[object, ...]:
    return (
        component,
        row["state"],
        "yes" if leads(row) else "",
        row["pid"] or "-",
        row["restarts"],
        human_duration(row["seconds"]) if row["pid"] else "-",
        _memory(row["memory"]),
        _figures(row) if row["state"] == "running" else _why_not(row),
    )


def _why_not(row: dict[str, Any]) -> str:
    """Why a component does not run, and when it starts again."""
    if row["state"] == "killed":
        seconds = row["starts_in_seconds"]
        return "until it is resumed" if seconds is None else f"starts again in {seconds:.0f} s"
    words = []
    if row["state"] == "crashed":
        words.append(f"starts again in {row['starts_in_seconds']:.0f} s")
    if row["last_exit"] and row["state"] != "paused":
        words.append(_last_life(row))
    return "; ".join(words)


def _figures(row: dict[str, Any]) -> str:
    status = row["status"]
    shown = [n for n in ("program", *FIGURES[row["role"]]) if n in status]
    details = [f"{n.removeprefix('raft_')}={status[n]}" for n in shown]
    if status.get("problems"):
        details.append(f"problems={len(status['problems'])}: {status['problems'][0]}")
    if not status:
        details.append("does not answer")
    if row["last_exit"] and row["seconds"] < RECENT_SECONDS:
        details.append(f"({_last_life(row)})")
    return " ".join(details)


def _last_life(row: dict[str, Any]) -> str:
    words = f"its last run {row['last_exit']}"
    if row["last_words"]:
        words += ": " + textwrap.shorten(row["last_words"], WORDS_LENGTH, placeholder=" ...")
    return words


def _list(arguments: argparse.Namespace) -> int:
    found: list[dict[str, Any]] = []
    for name, layout in known():
        state = "running" if layout.is_running() else "stopped"
        row: dict[str, Any] = {"name": name, "state": state, "dir": str(layout.root)}
        try:
            spec, place = layout.read()
        except NoSuchCluster as error:
            found.append({**row, "state": "broken", "error": str(error)})
            continue
        found.append({**row, **spec.shown.to_json(), "port": place.port})
    for name in (each["name"] for each in found if each["state"] != "broken"):
        note_if_stopped(name)
    if arguments.output == "json":
        print_json(found)
        return 0
    if not found:
        sys.stderr.write("There is no cluster. Create one with `k8slite up`.\n")
        return 0
    columns = ("name", "state", "control_planes", "nodes", "runtime", "proxy", "port", "dir")
    print_table(
        [column.upper().replace("_", "-") for column in columns],
        [[each.get(column, "-") for column in columns] for each in found],
    )
    return 0


def _accepts_connections(address: tuple[str, int]) -> bool:
    import socket

    try:
        socket.create_connection(address, timeout=1.0).close()
    except OSError:
        return False
    return True


def _kubeconfig(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.identity.kubeconfig import with_labelled_keys  # slow to import

    layout = existing(arguments.name)
    try:
        text = layout.kubeconfig.read_text()
    except FileNotFoundError:
        raise CommandFailed(
            f"cluster {arguments.name!r} has no kubeconfig yet: start it with "
            f"`k8slite start --name {arguments.name}`"
        ) from None
    note_if_stopped(arguments.name)
    make_output_private()
    sys.stdout.write(with_labelled_keys(text))
    return 0


def _memory(used_bytes: int) -> str:
    return naturalsize(used_bytes, format="%.0f") if used_bytes else "-"
