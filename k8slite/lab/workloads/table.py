"""The table of all workloads, and the format of `load` that follows from it."""

from __future__ import annotations

from typing import Final

from k8slite.grammar.fields import Type, one_of, record
from k8slite.lab.base.kits import of_kits
from k8slite.lab.base.table import Table
from k8slite.lab.base.user_code import is_ours
from k8slite.lab.workloads.api import ApiLoad
from k8slite.lab.workloads.application.load import ApplicationLoad
from k8slite.lab.workloads.command import CommandLoad
from k8slite.lab.workloads.http import HttpLoad
from k8slite.lab.workloads.store import StoreLoad
from k8slite.lab.workloads.workload import Workload

WORKLOADS: Final[Table[Workload]] = Table(
    Workload,
    "k8slite.workloads",
    lambda: [ApiLoad, StoreLoad, HttpLoad, CommandLoad, *of_kits(Workload)],
)


def application_loads() -> dict[str, type[ApplicationLoad]]:
    """Map names to the workloads that have histories of their own, including plugins."""
    loads = (cls for cls in WORKLOADS.values() if issubclass(cls, ApplicationLoad))
    return {cls.kind: cls for cls in loads if hasattr(cls, "checker") and not cls.client_workload}


def load_entry() -> Type:
    """The type of an entry of `load`, with the workloads that the table has now."""
    kinds = {kind: record(cls, short=cls.short) for kind, cls in WORKLOADS.items()}
    for cls in of_kits(Workload):
        kinds |= {k: entry for k, entry in cls.other_entries().items() if is_ours(WORKLOADS[k])}
    return one_of("load", kinds, lambda load: load.kind)


LOAD: Final = Type(
    lambda written: load_entry().read(written),
    {"$ref": "#/definitions/load"},
    lambda load: {load.kind: record(type(load), short=load.short).write(load)},
)
"""Like `load_entry()`, but it consults the table at each use."""
