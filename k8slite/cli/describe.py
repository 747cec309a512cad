"""`k8slite describe`: print a cluster's config file, or the JSON Schema of config files."""

from __future__ import annotations

import argparse
from typing import Any, Final

from k8slite.cli.common import add_command, add_name, existing, note_if_stopped
from k8slite.cli.output import print_json
from k8slite.cluster.state.layout import home

DESCRIBE: Final = """\
Print a cluster's settings as a config file for `k8slite up --config`. Defaults are omitted.

examples:
  k8slite describe > cluster.yaml      edit it, then: k8slite up --config cluster.yaml
  k8slite describe --schema            for your editor
"""


def add_commands(commands: Any) -> None:
    words = "print a cluster's config file, for `up --config`"
    parser = add_name(add_command(commands, "describe", words, _run, DESCRIBE))
    parser.add_argument(
        "-o", "--output", choices=("yaml", "json"), default="yaml", help="default: yaml"
    )
    parser.add_argument(
        "--schema", action="store_true", help="print the JSON Schema of config files instead"
    )


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.api.encoding import yaml_codec
    from k8slite.cluster.options.description import document_of, json_schema

    if arguments.schema:
        print_json(json_schema())
        return 0
    layout = existing(arguments.name)
    note_if_stopped(arguments.name)
    is_elsewhere = (home() / arguments.name).is_symlink()
    document = document_of(layout.read()[0], str(layout.root) if is_elsewhere else "")
    if arguments.output == "json":
        print_json(document)
    else:
        print(yaml_codec.dump(document), end="")
    return 0
