"""The choice between the two kinds of cluster: realistic, which is the default, and fast. Pure.

The options `realistic` and `fast` are the two values of that choice, so each is the other's
negation. The functions take options of `up` by their names in Python.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

KIND_OPTIONS: Final = ("fast", "realistic")
ONLY_REALISTIC: Final = (
    "upstream",
    "upstream_dir",
    "control_plane_endpoint",
    "apiserver_health_check",
)
"""The options that a fast cluster cannot have."""


def asks_fast(options: Mapping[str, Any]) -> bool:
    """Whether these options ask for a fast cluster."""
    return options.get("fast") is True or options.get("realistic") is False


def asks_realistic(options: Mapping[str, Any]) -> bool:
    """Whether these options ask for a realistic cluster, instead of getting it by default."""
    return options.get("fast") is False or any(map(options.get, ("realistic", *ONLY_REALISTIC)))


def why_no_kind(options: Mapping[str, Any]) -> str:
    """Explain how these options ask for both kinds of cluster, or return ""."""
    if not (asks_fast(options) and asks_realistic(options)):
        return ""
    if other := next(filter(options.get, ONLY_REALISTIC), ""):
        return f"--{other.replace('_', '-')} needs a realistic cluster: leave out --fast"
    return "a cluster is either realistic or fast: give only one of --realistic and --fast"


def with_one_kind(options: Mapping[str, Any]) -> dict[str, Any]:
    """Resolve a file that asks for both kinds: the cluster is realistic, as that hides nothing."""
    if why_no_kind(options):
        return {**without_kind(options), "realistic": True}
    return dict(options)


def without_kind(options: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name not in KIND_OPTIONS}


def overridden(base: Mapping[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Merge options. If those that are `given` choose a kind, it replaces the kind of `base`."""
    is_chosen = asks_fast(given) or asks_realistic(given)
    return {**(without_kind(base) if is_chosen else base), **given}
