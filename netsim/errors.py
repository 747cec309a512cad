"""The errors that netsim raises when it is used wrongly.

Simulated faults raise what a real machine would: `OSError` and the errors of trio's streams.
"""

from __future__ import annotations


class NetsimError(Exception):
    """The base of netsim's own errors."""


class UnknownHost(NetsimError, KeyError):
    """Raised when the world has no host with the given name."""

    def __str__(self) -> str:
        return str(self.args[0])  # KeyError would put the message in quotes


class HostDown(NetsimError, RuntimeError):
    """Raised when starting a program on a host that has crashed."""


class AddressTaken(NetsimError, ValueError):
    """Raised when an address already belongs to another host."""


class UnsupportedTrio(NetsimError, RuntimeError):
    """Raised when the installed trio lacks a private API that simulations need."""
