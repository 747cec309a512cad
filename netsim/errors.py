"""The errors that netsim raises when it is used wrongly.

Simulated faults raise what a real machine would: `OSError` and the errors of trio's streams.
"""

from __future__ import annotations

__all__ = ["AddressTaken", "HostDown", "NetsimError", "UnknownHost", "UnsupportedTrio"]


class NetsimError(Exception):
    """The base of netsim's own errors."""


class UnknownHost(NetsimError, KeyError):
    """The world has no host of this name."""

    def __str__(self) -> str:
        return str(self.args[0])  # KeyError would put the message in quotes


class HostDown(NetsimError, RuntimeError):
    """A program cannot be started on a host that has crashed."""


class AddressTaken(NetsimError, ValueError):
    """The address belongs to another host."""


class UnsupportedTrio(NetsimError, RuntimeError):
    """The installed trio lacks a private name that simulations need."""
