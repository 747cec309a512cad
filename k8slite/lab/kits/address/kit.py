"""What the address kit adds to the engine."""

from __future__ import annotations

from typing import Final

from k8slite.lab.kits.address.checks import VirtualAddress
from k8slite.lab.kits.address.observer import AddressObserver

KIT: Final = (AddressObserver, VirtualAddress)
