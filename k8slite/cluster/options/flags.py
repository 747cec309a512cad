"""Makes the flags of `k8slite up` from the declarations in `cluster/settings/up_options.py`."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.cluster.settings.option_types import FILE, PATH
from k8slite.cluster.settings.up_options import UpOptions
from k8slite.grammar.fields import BOOLEAN, Type

DIRECTORY_HELP: Final = "a new or empty directory for the cluster's files"
SWITCHES: Final = tuple(f.name for f in attrs.fields(UpOptions) if f.metadata["type"] is BOOLEAN)
"""The options that are true or false."""


def flag_of(setting: str) -> str:
    """The flag of an option: --audit-policy-file for audit_policy_file."""
    return "--" + setting.replace("_", "-")


def add_flags(up: argparse.ArgumentParser) -> None:
    """Add all flags but --name. Their defaults are None, so an existing cluster keeps its own."""
    up.add_argument("--detach", action="store_true", help="return as soon as the cluster is ready")
    up.add_argument(
        "--config",
        metavar="FILE",
        help="a k8slite or kind cluster config file, or - for standard input. Flags override it",
    )
    up.add_argument("--dir", type=Path, help=DIRECTORY_HELP)
    groups: dict[str, Any] = {"": up}
    fields = attrs.fields_dict(UpOptions).values()
    # The usage line has the flags without a group first.
    for field in sorted(fields, key=lambda each: bool(each.metadata["group"])):
        if (title := field.metadata["group"]) not in groups:
            groups[title] = up.add_argument_group(title)
        argument = _argument_for(field.metadata["type"]) | field.metadata["argument"]
        groups[title].add_argument(flag_of(field.name), **argument)
        if field.metadata["type"] is BOOLEAN and field.default is None:
            add_stated_values(groups[title], field.name)


def add_stated_values(parser: argparse._ActionsContainer, option: str) -> None:
    """Accept --FLAG=true and --FLAG=false, as kubectl does, and --no-FLAG, as faults' flags do."""
    flag = flag_of(option)
    spellings = {f"{flag}=true": True, f"{flag}=false": False, flag_of(f"no_{option}"): False}
    for name, value in spellings.items():
        parser.add_argument(
            name, dest=option, action="store_const", const=value, help=argparse.SUPPRESS
        )


def _argument_for(kind: Type | None) -> dict[str, Any]:
    """The keywords of `add_argument` that follow from an option's type."""
    if kind is BOOLEAN:
        return {"action": "store_const", "const": True}
    if kind in (FILE, PATH):
        return {"type": Path, "metavar": "FILE" if kind is FILE else "PATH"}
    if kind is None or kind.schema.get("type") == "integer":
        return {"type": int, "metavar": "N"}
    return {"choices": kind.schema.get("enum")}
