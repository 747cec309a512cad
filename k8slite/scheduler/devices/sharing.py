"""Consumable capacity: devices shared by several claims (pure).

A device that allows multiple allocations is shared until one of its capacities is used up.
Requested amounts are rounded up as the driver specifies. Capacities that are not requested count
with the driver's default, or else completely.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from k8slite.api.meta import Obj
from k8slite.api.values import quantity
from k8slite.api.values.quantity import parse


def portion(capacities: Mapping[str, Obj], driver: str, asked: Mapping[str, str]) -> Obj | None:
    """Return the amount of each capacity of a device that a request uses, or None if the device can
    never satisfy it.
    """
    wanted: dict[str, str] = {}
    for given, amount in asked.items():
        own = _published(capacities, driver, given)
        if own is None:
            return None
        wanted[own] = amount
    taken: Obj = {}
    for own, capacity in capacities.items():
        policy = capacity.get("requestPolicy") or {}
        amount = _rounded(wanted.get(own), capacity["value"], policy)
        if parse(amount) > parse(capacity["value"]) or _forbidden(amount, policy):
            return None
        taken[own] = amount
    return taken


def _published(capacities: Mapping[str, Obj], driver: str, given: str) -> str | None:
    """Return the published name of the capacity. The default domain is that of the driver."""
    if given in capacities:
        return given
    domain, slash, own = given.rpartition("/")
    other = f"{driver}/{own}" if not slash else own if domain == driver else ""
    return other if other in capacities else None


def _rounded(asked: str | None, whole: str, policy: Obj) -> str:
    if asked is None:
        return str(policy.get("default") or whole)
    span = policy.get("validRange") or {}
    if span.get("min") is not None:
        least = parse(span["min"])
        if parse(asked) <= least:
            return str(span["min"])
        if span.get("step") is None:
            return asked
        step = parse(span["step"])
        steps = math.ceil((parse(asked) - least) / step)
        return quantity.like(least + steps * step, span["step"])
    values = policy.get("validValues") or ()
    return next((str(value) for value in values if parse(asked) <= parse(value)), asked)


def _forbidden(amount: str, policy: Obj) -> bool:
    default = policy.get("default")
    span = policy.get("validRange")
    if default is not None and parse(amount) == parse(default):
        return False
    if span is not None:
        return span.get("max") is not None and parse(amount) > parse(span["max"])
    values = policy.get("validValues") or ()
    return bool(values) and all(parse(amount) != parse(value) for value in values)
