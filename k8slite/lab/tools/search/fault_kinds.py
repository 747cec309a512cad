"""Lists the kinds of faults that the search uses, as their classes declare them. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from k8slite.lab.faults.kinds.calls import IoError, Trace
from k8slite.lab.faults.search_profile import SearchProfile
from k8slite.lab.faults.vocabulary import BUILT_IN

_PROFILES: Final = {cls.kind: cls.search_profile for cls in BUILT_IN if cls.search_profile}
KINDS: Final[Mapping[str, SearchProfile]] = dict(
    sorted(_PROFILES.items(), key=lambda pair: pair[1].order)
)
"""The built-in faults that are injected at random times."""
FAIR: Final = tuple(kind for kind in KINDS if KINDS[kind].is_fair)
CRASHES: Final = tuple(kind for kind in KINDS if KINDS[kind].crashes_at_points)
DISK_KINDS: Final = tuple(kind for kind in KINDS if KINDS[kind].needs_disks)
NETWORK_KINDS: Final = tuple(kind for kind in KINDS if KINDS[kind].is_network)
IO_ERROR: Final = IoError.kind
TRACE: Final = Trace.kind

_DEFAULT: Final = SearchProfile(order=0, family="plug-in", phrase="{be} hit by {kind}")


def profile_of(kind: str) -> SearchProfile:
    """Return the profile of a fault in KINDS, or a default for any other, such as a plugin's."""
    return KINDS.get(kind, _DEFAULT)
