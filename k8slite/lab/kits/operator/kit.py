"""What the operator kit adds to the engine."""

from __future__ import annotations

from typing import Final

from k8slite.lab.kits.operator.oracles import Oracles

KIT: Final = (Oracles,)
