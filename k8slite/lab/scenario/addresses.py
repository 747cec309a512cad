"""Finds the virtual addresses that a scenario names. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator

from k8slite.grammar.fields import Invalid, Key
from k8slite.lab.faults.values import Fault
from k8slite.lab.scenario.steps import Inject, walk
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.addresses import ENDPOINT, split_address
from k8slite.lab.targets.notation import held_address
from k8slite.lab.workloads.http import HttpLoad


def addresses_in(scenario: Scenario) -> Iterator[tuple[tuple[Key, ...], str]]:
    """Yield each mention of an address with its path: in checks, then loads, then targets."""
    for index, entry in enumerate(scenario.expect):
        if entry.virtual_address:
            yield ("spec", "expect", index), entry.virtual_address
    for index, load in enumerate(scenario.load or ()):
        if isinstance(load, HttpLoad) and load.virtual_address:
            yield ("spec", "load", index), load.virtual_address
    for path, step in walk(scenario.steps, "spec", "steps"):
        if isinstance(step, Inject):
            yield from ((path, address) for address in _held_in(step.fault))


def _held_in(fault: Fault) -> Iterator[str]:
    return filter(None, map(held_address, fault.targets()))


def check_subnet(scenario: Scenario, subnet: str) -> None:
    """Raise Invalid for an address that ARP cannot reach on the nodes' network."""
    for path, address in addresses_in(scenario):
        host = split_address(address)[0]
        if host != ENDPOINT and ipaddress.IPv4Address(host) not in ipaddress.IPv4Network(subnet):
            own = ipaddress.IPv4Network(f"{host}/24", strict=False)
            raise Invalid(
                f"{host} is not on the nodes' network {subnet}: create the cluster with "
                f"`nodeCidr: {own}`, or choose an address on that network",
                *path,
            )
