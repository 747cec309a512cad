"""Tracks the config files given to `up`, and which version each component is running with.

A component reads its files once, when it starts. They may be changed or deleted afterwards, so it
records them in the cluster's directory, where a backup finds them.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import attrs
import msgpack

from k8slite.api.encoding import yaml_codec
from k8slite.cluster.settings.spec import APISERVER_FILES, ClusterSpec, Component, components
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.state.stored_text import decode_stored
from k8slite.network.cni.files import find_conf
from raftkv.base.atomic_files import write_file

log = logging.getLogger(__name__)

FORMAT: Final = 1
"""The version of a component's record."""
NAMES: Final = "surrogateescape"
"""The names of files need not be UTF-8."""
BYTES_MAX: Final = 16 * 1024**2
READERS: Final = {
    "token_auth_file": "apiserver",
    "scheduler_config": "scheduler",
    "cni_conf": "kubelet",
    **dict.fromkeys(APISERVER_FILES, "apiserver"),
}
"""The options that are files, with the role that reads each. Those for etcd are left out, since a
restored cluster has a store of its own.
"""
KUBECONFIG: Final = "authentication_token_webhook_config_file"
REFERENCES: Final[Mapping[str, Mapping[str, str]]] = {
    "admission_control_config_file": {"plugins.*.path": ""},
    "authorization_config": {"authorizers.*.webhook.connectionInfo.kubeConfigFile": KUBECONFIG},
    KUBECONFIG: {
        "clusters.*.cluster.certificate-authority": "",
        "users.*.user.client-certificate": "",
        "users.*.user.client-key": "",
        "users.*.user.tokenFile": "",
    },
}
"""For each kind of file: its fields that name files, and the kinds of these."""


@attrs.frozen
class ConfigFile:
    """A configuration file. `named` has the files that it refers to, by its paths for them."""

    name: str
    data: bytes = attrs.field(repr=False)
    named: Mapping[str, ConfigFile] = attrs.field(factory=dict)


def read_option(spec: ClusterSpec, option: str) -> ConfigFile:
    """The file of an option as it is on the disk now. Raises OSError, ValueError."""
    return _read(find_conf(Path(getattr(spec, option))), option)


def _read(path: Path, kind: str) -> ConfigFile:
    if path.exists() and not path.is_file():
        raise ValueError(f"{path} is not a regular file")
    with open(path, "rb") as file:
        data = file.read(BYTES_MAX + 1)
    if len(data) > BYTES_MAX:
        raise ValueError(f"{path} is too large for a configuration file")
    named = {}

    def follow(given: str, its_kind: str) -> str:
        # An API server looks for an authorizer's kubeconfig from its working directory.
        target = Path(given) if its_kind == KUBECONFIG else path.parent / given
        with contextlib.suppress(OSError):  # a kubeconfig's unused contexts may name anything
            if target.is_file():
                named[given] = _read(target, its_kind)
        return given

    with_references(data, kind, follow)
    return ConfigFile(path.name, data, named)


def with_references(data: bytes, kind: str, replace: Callable[[str, str], str]) -> bytes:
    """The file with other names for the files that it names. Raises ValueError."""
    if kind not in REFERENCES:
        return data
    document = yaml_codec.load(decode_stored(data))
    found = {
        (id(holder), field): (holder, field, its_kind)  # YAML's aliases may repeat a holder
        for path, its_kind in REFERENCES[kind].items()
        for holder, field in _fields(document, path.split("."))
    }
    for holder, field, its_kind in found.values():
        holder[field] = replace(str(holder[field]), its_kind)
    return yaml_codec.dump(document).encode() if found else data


def _fields(value: Any, path: list[str]) -> Iterator[tuple[dict[str, Any], str]]:
    """The objects that have the field at this path, in which `*` is every item of a list."""
    step, *rest = path
    if step == "*":
        for item in value if isinstance(value, list) else ():
            yield from _fields(item, rest)
    elif isinstance(value, dict) and value.get(step):
        yield from _fields(value[step], rest) if rest else [(value, step)]


# --- what components run with --------------------------------------------------------------------


@contextlib.contextmanager
def recording(layout: Layout, spec: ClusterSpec, component: Component) -> Iterator[None]:
    """Record the files of a component, if the block succeeds in starting it.

    A file that changes meanwhile is left out, as nobody knows which version the component got.
    """
    options = [o for o, role in READERS.items() if role == component.role and getattr(spec, o)]
    before = _readable(spec, options)
    yield
    if not options:
        return
    after = _readable(spec, options)
    path = layout.config_in_use(component.name)
    files = {o: attrs.asdict(file) for o, file in before.items() if after.get(o) == file}
    try:
        write_file(
            path, msgpack.packb({"format": FORMAT, "files": files}, unicode_errors=NAMES), 0o600
        )
    except OSError as error:
        log.warning("the configuration in use cannot be recorded for backups: %s", error)
        path.unlink(missing_ok=True)


def _readable(spec: ClusterSpec, options: list[str]) -> dict[str, ConfigFile]:
    found = {}
    for option in options:
        with contextlib.suppress(OSError, ValueError):  # the component says it better
            found[option] = read_option(spec, option)
    return found


def in_use(layout: Layout, spec: ClusterSpec) -> dict[str, dict[str, ConfigFile]]:
    """Read the config files that components have recorded, by option and then by component.

    The most recently started component comes first.
    """
    records = []
    for component in components(spec):
        path = layout.config_in_use(component.name)
        with contextlib.suppress(FileNotFoundError, ValueError):
            record = msgpack.unpackb(path.read_bytes(), unicode_errors=NAMES)
            if record["format"] == FORMAT:
                records.append((path.stat().st_mtime_ns, component.name, record["files"]))
    found: dict[str, dict[str, ConfigFile]] = {}
    for _, name, files in sorted(records, reverse=True):
        for option, stored in files.items():
            found.setdefault(option, {})[name] = _from_record(stored)
    return found


def _from_record(stored: dict[str, Any]) -> ConfigFile:
    named = {given: _from_record(each) for given, each in stored["named"].items()}
    return ConfigFile(stored["name"], stored["data"], named)
