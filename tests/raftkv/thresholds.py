"""Shrinks the store's thresholds, so that small, short runs take the paths of large, long ones.

`python -m tests.raftkv.thresholds serve ...` runs the `raftkv` command with tiny thresholds.
"""

import runpy

import attrs
import pytest

from raftkv.base.kv import thresholds

TINY = {
    field.name: 300 if field.name.endswith("_bytes") else 2
    for field in attrs.fields(thresholds.Thresholds)
}


def shrink(monkeypatch, **values):
    monkeypatch.setattr(thresholds, "current", attrs.evolve(thresholds.current, **values))


def draw(rng):
    """Choose each threshold by itself: mostly tiny, and sometimes the default."""
    return {name: rng.randint(1, 3 * tiny) for name, tiny in TINY.items() if rng.random() < 0.85}


if __name__ == "__main__":
    shrink(pytest.MonkeyPatch(), **TINY)
    runpy.run_module("raftkv.cli", run_name="__main__")
