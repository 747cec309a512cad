"""etcd's other ways to give flags: the variables `ETCD_*`, and the file of `--config-file`.

As in etcd, a flag takes precedence over its variable, and a file replaces both. Every setting is
applied, refused, or named in a warning.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

import yaml

from raftkv.base.text_files import read_config
from raftkv.cli.etcd_flags import OWN_ARGUMENTS
from raftkv.cli.output import UsageError

__all__ = ["apply_etcd_settings"]

SWITCHES: Final = ("client-cert-auth", "peer-client-cert-auth", "unsafe-no-fsync")
SHARED: Final = (
    "name",
    "data-dir",
    "initial-cluster-state",
    "auto-compaction-mode",
    "auto-compaction-retention",
    "log-level",
    *SWITCHES,
    *OWN_ARGUMENTS,
)
"""The settings that are flags of `serve` too."""

_OFF: Final = """
auto-tls peer-auto-tls force-new-cluster wal-dir discovery discovery-srv discovery-token
discovery-endpoints client-crl-file peer-crl-file client-cert-file client-key-file
peer-client-cert-file peer-client-key-file client-cert-allowed-hostname peer-cert-allowed-cn
peer-cert-allowed-hostname client-cert-allowed-cn
cipher-suites tls-max-version listen-metrics-urls listen-client-http-urls
"""
UNSUPPORTED: Final = dict.fromkeys(_OFF.split(), "false") | {
    "proxy": "off",
    "max-request-bytes": "1572864",
    "max-txn-ops": "128",
    "host-whitelist": "*",
    "tls-min-version": "TLS1.2",
}
"""Settings that decide on data, members, access or ports, with the value that raftkv behaves as."""

_HARMLESS: Final = """
auth-token backend- bcrypt-cost compact compaction- cors corrupt-check-time debug discovery-
distributed-tracing- downgrade-check-time enable- experimental- feature-gates grpc-keepalive-
initial-election-tick-advance log max-concurrent-streams max-learners max-snapshots max-wals
memory-mlock metrics pre-vote proxy- raft- self-signed-cert-validity snapshot-catchup-entries
socket-reuse- strict-reconfig-check v2-deprecation warning- watch-progress-notify-interval
"""
HARMLESS: Final = tuple(_HARMLESS.split())
"""The beginnings of the names of etcd's settings for tuning and diagnosis."""

SECTIONS: Final = {"client-transport-security": "", "peer-transport-security": "peer-"}
ZERO_IS_DEFAULT: Final = ("quota-backend-bytes", "snapshot-count")
TRUTH: Final = dict.fromkeys(("1", "t", "true", "yes", "on"), "true") | dict.fromkeys(
    ("0", "f", "false", "no", "off"), "false"
)
CLIENT_URL: Final = "127.0.0.1:2379"


class Setting(NamedTuple):
    """`name`: that of etcd's flag. `source`: where it was set, for messages."""

    name: str
    value: str
    source: str


def apply_etcd_settings(
    given: argparse.Namespace, environment: Mapping[str, str], parser: argparse.ArgumentParser
) -> list[str]:
    """Add the settings to the arguments of `serve`. Returns warnings. Raises UsageError.

    `parser`: that of `serve`, but raising its errors.
    """
    file = given.config_file or environment.get("ETCD_CONFIG_FILE")
    settings = [
        Setting(name.removeprefix("ETCD_").lower().replace("_", "-"), value, name)
        for name, value in sorted(environment.items())
        if name.startswith("ETCD_") and name != "ETCD_CONFIG_FILE" and value
    ]
    warnings = []
    if file:
        ignored = [*_drop_flags(given, parser), *(each.source for each in settings)]
        warnings += [f"{each} is ignored: as in etcd, {file} replaces it" for each in ignored]
        settings = _read_file(file)
    configured = bool(file)
    for setting in settings:
        if setting.name not in SHARED:
            warnings += _check_unshared(setting, strict=bool(file))
        elif given.flags & {setting.name.replace("-", "_"), OWN_ARGUMENTS.get(setting.name)}:
            warnings.append(f"{setting.source} is ignored: the command line sets the same")
        else:
            _apply(setting, given, parser)
            configured = True
    if configured:
        _add_defaults(given)
    return warnings


def _drop_flags(given: argparse.Namespace, parser: argparse.ArgumentParser) -> list[str]:
    """Undo those of etcd's flags that are on the command line, and return them."""
    dropped, defaults = [], parser.parse_args([])
    for name in SHARED:
        place = name.replace("-", "_")
        if place in given.flags or (name == "unsafe-no-fsync" and given.unsafe_no_fsync):
            dropped.append(f"--{name}")
            given.flags -= {place}
            place = place if hasattr(defaults, place) else OWN_ARGUMENTS[name]
            setattr(given, place, getattr(defaults, place))
    return dropped


def _apply(setting: Setting, given: argparse.Namespace, parser: argparse.ArgumentParser) -> None:
    name, value, source = setting
    if name in SWITCHES:
        if value.lower() not in TRUTH:
            raise UsageError(f"{source}: {value!r} is neither true nor false")
        if TRUTH[value.lower()] == "false":
            return
    if name in ZERO_IS_DEFAULT and value == "0":
        return
    flags = given.flags
    try:
        parser.parse_args([f"--{name}" if name in SWITCHES else f"--{name}={value}"], given)
    except argparse.ArgumentError as error:
        raise UsageError(f"{source}: {error.message}") from None
    given.flags = flags


def _check_unshared(setting: Setting, *, strict: bool) -> list[str]:
    """Warnings about a setting that raftkv does not have. Raises UsageError if it matters."""
    name, value, source = setting
    if name in UNSUPPORTED:
        if UNSUPPORTED[name] in (value, TRUTH.get(value.lower())):
            return []
        raise UsageError(f"{source}: raftkv cannot do what {value!r} asks for; remove this setting")
    if name.startswith(HARMLESS):
        return [f"{source} has no effect in raftkv"]
    if strict:
        raise UsageError(f"{source} is not a setting that raftkv knows; correct or remove it")
    # Other programs use the prefix too, such as Kubernetes for a Service that is called etcd.
    return [f"{source} is ignored: it is not a setting that raftkv knows"]


def _add_defaults(given: argparse.Namespace) -> None:
    """Whoever configures a member like etcd expects etcd's directory and etcd's API."""
    given.data_dir = given.data_dir or f"{given.name or 'default'}.etcd"
    if not (given.listen_client_urls or given.etcd_listen or given.client_listen):
        given.listen_client_urls = f"{'https' if given.tls_cert else 'http'}://{CLIENT_URL}"


def _read_file(file: str) -> list[Setting]:
    """The settings that have a value. Raises UsageError."""
    try:
        root = yaml.compose(read_config(file), yaml.SafeLoader)
    except OSError as error:
        raise UsageError(f"{file}: {error.strerror}") from None
    except (ValueError, RecursionError, yaml.YAMLError) as error:
        raise UsageError(f"{file}: {' '.join(str(error).split())}") from None
    found: dict[str, Setting] = {}
    for setting in _settings_in(root, file, None):
        if found.setdefault(setting.name, setting) is not setting:
            raise UsageError(f"{setting.source} is set twice")
    return [setting for setting in found.values() if setting.value]


def _settings_in(node: Any, file: str, prefix: str | None) -> Iterator[Setting]:
    """`prefix`: that of the section, None outside of one. Values are taken as they are written."""
    if not isinstance(node, yaml.MappingNode):
        raise UsageError(f"{file}: expected lines like `name: infra0`, as in etcd's configuration")
    for key, value in node.value:
        name = key.value if isinstance(key, yaml.ScalarNode) else "?"
        source = f"{file}, line {key.start_mark.line + 1}: {name}"
        items = value.value if isinstance(value, yaml.SequenceNode) else [value]
        if value.tag.endswith(":null"):
            continue
        if prefix is None and name in SECTIONS:
            yield from _settings_in(value, source, SECTIONS[name])
        elif all(isinstance(item, yaml.ScalarNode) for item in items):
            if prefix is not None and name.startswith("allowed-"):
                name = f"cert-{name}" if prefix else f"client-cert-{name}"
            text = ",".join(item.value.strip() for item in items)
            yield Setting(f"{prefix or ''}{name}", text, source)
        else:
            raise UsageError(f"{source} must be a value, not a section")
