"""What the address kit adds to the engine."""

from __future__ import annotations

from typing import Final

from k8slite.lab.checkers.limits.address import VirtualAddress
from k8slite.lab.runner.observers.addresses import AddressObserver

KIT: Final = (AddressObserver, VirtualAddress)
