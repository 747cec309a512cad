"""The former name of a module."""

from raftkv.base.aliases import forward

forward(__name__, "raftkv.bench.cells")
