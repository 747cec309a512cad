"""Finds plugins by name: built-in ones, and those of installed packages.

A package provides a plugin by an entry point of the group `k8slite.scheduler.plugins`:

    [project.entry-points."k8slite.scheduler.plugins"]
    GpuLocality = "gpu_locality:GpuLocality"

The name is the one used in configurations. The object is called as `factory(args, handle)`. Entry
points are only searched for names that are not built in.
"""

from __future__ import annotations

from importlib.metadata import entry_points
from typing import Any

from k8slite.scheduler.config import (
    Configuration,
    InvalidConfiguration,
    build_profiles,
    read_configuration,
)
from k8slite.scheduler.framework import Factory, Handle
from k8slite.scheduler.plugins.table import PLUGINS
from raftkv.base.text_files import read_yaml_text

GROUP = "k8slite.scheduler.plugins"


def find_plugin(name: str) -> Factory | None:
    """Return the factory of a plugin.

    Raises InvalidConfiguration if its module cannot be imported.
    """
    known = PLUGINS.get(name)
    if known is not None:
        return known
    for point in entry_points(group=GROUP, name=name):
        try:
            factory: Factory = point.load()
        except (ImportError, AttributeError) as error:
            raise InvalidConfiguration(f"plugin {name!r} ({point.value}): {error}") from error
        return factory
    return None


def load_configuration(path: str) -> Configuration:
    """Read a configuration file (YAML or JSON). Raises InvalidConfiguration with its path."""
    from k8slite.api.encoding.yaml_codec import load

    try:
        body: Any = load(read_yaml_text(path))
        return read_configuration(body)
    except OSError as error:
        raise InvalidConfiguration(f"{path}: {error.strerror}") from error
    except ValueError as error:
        raise InvalidConfiguration(f"{path}: {error}") from error


def check_configuration(path: str) -> None:
    """Check that a scheduler can run with this file. Raises InvalidConfiguration with its path."""
    configuration = load_configuration(path)
    try:
        build_profiles(configuration, find_plugin, lambda own: Handle(scheduler_name=own))
    except InvalidConfiguration as error:
        raise InvalidConfiguration(f"{path}: {error}") from error
