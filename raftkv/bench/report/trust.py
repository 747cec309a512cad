"""Tells the reader how much CPU time other programs and the hypervisor took. Pure."""

from __future__ import annotations

from typing import Any, Final

from raftkv.bench.disturbance import BURST_SECONDS, Disturbance

Results = dict[str, Any]

TOLERANCE: Final = 0.1
HERE: Final = "this machine"


def _by_machine(results: Results) -> dict[str, Disturbance]:
    here = {HERE: results["disturbance"]} if "disturbance" in results else {}
    hosts = {f"host {name}": each for name, each in results.get("host_disturbances", {}).items()}
    return {machine: Disturbance(**shares) for machine, shares in (here | hosts).items()}


def is_busy(results: Results) -> bool:
    return any(each.exceeds(TOLERANCE) for each in _by_machine(results).values())


def shares(found: Disturbance) -> str:
    others, steal = f"{found.others:.0%}", f"{found.steal:.0%}"
    return f"other programs used {others} of the CPU time, and steal time was {steal}"


def measured(results: Results) -> list[str]:
    """State the other work on the machines that were idle enough."""
    idle = {name: d for name, d in _by_machine(results).items() if not d.exceeds(TOLERANCE)}
    return [f"On {machine}, {shares(found)}." for machine, found in idle.items()]


def warnings(results: Results) -> list[str]:
    """Return a warning for each machine that was busy."""
    sentences = []
    for machine, found in _by_machine(results).items():
        if not found.exceeds(TOLERANCE):
            continue
        text = f"{machine[0].upper()}{machine[1:]} was busy: {shares(found)}"
        if found.others + found.steal <= TOLERANCE:
            text += f", but together they reached {found.burst:.0%} for {BURST_SECONDS:g} s"
        if "endpoints" in results:
            text += ". If the store runs on this machine, it counts among those programs"
        remedy = "Stop the other programs" if found.others >= found.steal else "Use dedicated CPUs"
        sentences.append(
            f"{text}. The figures may be far worse than on an idle machine, and so comparisons "
            f"are unreliable. {remedy}, and measure again."
        )
    return sentences
