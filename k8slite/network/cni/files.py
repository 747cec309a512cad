"""Finds the CNI configuration, and checks that its plugins are installed."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from k8slite.network.cni.conf import InvalidConf, NetworkConf, parse, programs
from raftkv.base.text_files import read_referenced

SUFFIXES: Final = (".conflist", ".conf", ".json")


def find_conf(path: Path) -> Path:
    """Return the file itself, or the first one in a directory by name, like container runtimes.

    Raises InvalidConf or OSError.
    """
    if not path.is_dir():
        return path
    found = sorted(each for each in path.iterdir() if each.suffix in SUFFIXES)
    if not found:
        raise InvalidConf(f"no file ends with {', '.join(SUFFIXES)}")
    return found[0]


def load_conf(path: Path, binaries: str, *, pod_cidr: str, data_directory: str) -> NetworkConf:
    """Read a configuration and check its plugins. Raises InvalidConf or OSError."""
    conf = parse(read_referenced(find_conf(path)), pod_cidr=pod_cidr, data_directory=data_directory)
    missing = [name for name in programs(conf) if shutil.which(name, path=binaries) is None]
    if missing:
        raise InvalidConf(f"no plugin {' or '.join(missing)} in {binaries}")
    return conf
