"""Human-readable descriptions of faults and component states (pure).

A row is the entry of one component in the cluster's status: see `observing.py`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

Row = dict[str, Any]

NAMES_MAX: Final = 5
WORDS_MAX: Final = 200


def listed(names: Sequence[str]) -> str:
    """Names in a sentence: "a", "a and b", "a, b, c, d, e and 20 more"."""
    if len(names) > NAMES_MAX + 1:
        names = [*names[:NAMES_MAX], f"{len(names) - NAMES_MAX} more"]
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))


def sentences(problems: Iterable[tuple[str, str]]) -> list[str]:
    """Turn (name, problem) pairs into one sentence per distinct problem, skipping empty ones."""
    names: dict[str, list[str]] = {}
    for name, problem in problems:
        if problem:
            names.setdefault(problem, []).append(name)
    return [
        f"{listed(having)} {'is' if len(having) == 1 else 'are'} {problem}"
        for problem, having in names.items()
    ]


def name_flag(cluster: str) -> str:
    """Return what a suggested command needs in order to address this cluster."""
    return "" if cluster == "local" else f" --name {cluster}"


def shortened(error: str) -> str:
    """Fit an error on one line. It keeps both ends, since the cause often follows a long path."""
    line = " ".join(error.split())
    half = WORDS_MAX // 2
    return line if len(line) <= WORDS_MAX else f"{line[:half]} ... {line[-half:]}"


def process_problem(row: Row) -> str:
    """Describe a process's problem so as to complete "It is ...", or return "" if it answers."""
    state: str = row["state"]
    if state == "running":
        return "" if row["status"] else "not answering"
    if state == "crashed":
        words = row["last_words"] or f"it {row['last_exit']}"
        return f"down: {shortened(words)}"
    return {"waiting": "not started yet", "killed": "down: killed"}.get(state, state)


def fault_words(fault: Mapping[str, Any]) -> str:
    """Describe a fault, given an entry of the status (`lab/injection/entries.py`)."""
    if "words" in fault:  # the supervisor of an earlier release has none
        return str(fault["words"])
    if fault.get("kind") in ("pause", "kill"):
        return f"{fault['host']} is {'paused' if fault['kind'] == 'pause' else 'killed'}"
    if fault["disk_full"]:
        return f"{fault['host']} has no space left on its disk"
    others = ", ".join(fault["others"]) or "all others"
    if fault["delay"]:
        return (
            f"packets between {fault['host']} and {others} take {fault['delay'] * 1000:g} ms longer"
        )
    if fault["loss"] >= 1:
        return f"{fault['host']} is cut off from {others}"
    return f"{fault['loss'] * 100:g} % of the packets between {fault['host']} and {others} are lost"
