"""Formats counts for messages."""

from __future__ import annotations


def pluralize(count: int, noun: str) -> str:
    """A number with its noun: 1 node, 2 nodes."""
    return f"{count} {noun}" + ("" if count == 1 else "s")
