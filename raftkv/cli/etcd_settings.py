"""Reads etcd settings from `ETCD_*` environment variables and from `--config-file`.

As in etcd, a flag takes precedence over its variable, and a file replaces both. Every setting is
applied, refused, or named in a warning.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import yaml

from raftkv.base.cli.parser import UsageError
from raftkv.base.text_files import read_yaml_text
from raftkv.cli.etcd_flags import CLIENT_URL, OWN_ARGUMENTS, TRUTH

FILE_BYTES_MAX: Final = 256 << 10
SWITCHES: Final = ("client-cert-auth", "peer-client-cert-auth", "unsafe-no-fsync")
ACCESS: Final = (
    "auth-token",
    "auth-token-ttl",
    "bcrypt-cost",
    "enable-grpc-gateway",
)
SHARED: Final = (
    *ACCESS,
    "max-learners",
    "name",
    "data-dir",
    "initial-cluster-state",
    "auto-compaction-mode",
    "auto-compaction-retention",
    "log-level",
    "listen-metrics-urls",
    "watch-progress-notify-interval",
    "experimental-watch-progress-notify-interval",
    *SWITCHES,
    *OWN_ARGUMENTS,
)
"""The settings that are flags of `serve` too."""

_LACKING: Final = {
    "auto-tls peer-auto-tls": "it cannot generate certificates",
    "force-new-cluster": "use `raftkv recover DIR --force-new-quorum`",
    "wal-dir": "its log is always in the data directory",
    "discovery discovery-srv discovery-token discovery-endpoints": "it has no discovery, so list "
    "the members in --initial-cluster",
    "client-crl-file peer-crl-file client-cert-allowed-hostname client-cert-allowed-cn "
    "peer-cert-allowed-cn peer-cert-allowed-hostname": "it trusts all certificates from its CA",
    "client-cert-file client-key-file peer-client-cert-file peer-client-key-file": "a member has "
    "the same certificate as a server and as a client",
    "cipher-suites tls-max-version tls-min-version": "it offers TLS 1.2 and 1.3, with the ciphers "
    "that Python's ssl module prefers",
    "listen-client-http-urls": "HTTP and gRPC share their port",
    "proxy": "it has no proxy mode",
    "cors": "it does not check the Origin header",
    "peer-skip-client-san-verification experimental-peer-skip-client-san-verification": "it never "
    "compares a peer's certificate with the address that the peer connects from",
    "host-whitelist": "it does not check the Host header",
    "max-request-bytes": "its limit is always 1572864 bytes",
    "max-txn-ops": "its limit is always 128 operations",
}
REASONS: Final = {name: why for names, why in _LACKING.items() for name in names.split()}
UNSUPPORTED: Final = dict.fromkeys(REASONS, "false") | {
    "proxy": "off",
    "max-request-bytes": "1572864",
    "max-txn-ops": "128",
    "host-whitelist": "*",
    "cors": "*",
    "peer-skip-client-san-verification": "true",
    "experimental-peer-skip-client-san-verification": "true",
    "tls-min-version": "TLS1.2",
}
"""Settings that decide on data, members, access or ports, with the value that raftkv behaves as."""

_HARMLESS: Final = """
backend- bootstrap-defrag- compact compaction- corrupt-check-time debug discovery-
distributed-tracing- downgrade-check-time enable- experimental- feature-gates grpc-keepalive-
initial-election-tick-advance log max-concurrent-streams max-snapshots max-wals
memory-mlock metrics pre-vote proxy- raft- self-signed-cert-validity snapshot-catchup-entries
socket-reuse- strict-reconfig-check v2-deprecation warning-
"""
HARMLESS: Final = tuple(_HARMLESS.split())
"""The beginnings of the names of etcd's settings for tuning and diagnosis."""

SECTIONS: Final = {"client-transport-security": "", "peer-transport-security": "peer-"}


class Setting(NamedTuple):
    """One etcd setting: its flag `name`, its `value`, and its `source` for error messages."""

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
        _refuse_lost_protection(ignored, settings, file)
    configured = bool(file)
    for setting in settings:
        if setting.name not in SHARED:
            warnings += _check_unshared(setting, strict=bool(file))
        elif given.flags & {_place(setting.name), OWN_ARGUMENTS.get(setting.name)}:
            warnings.append(f"{setting.source} is ignored: the command line sets the same")
        else:
            _apply(setting, given, parser)
            configured = True
    if configured:
        _add_defaults(given)
    return warnings


def check_other_flags(words: Sequence[str]) -> list[str]:
    """Warnings about the flags that `serve` does not have. Raises UsageError if they matter."""
    warnings = []
    rest = list(words)
    while rest:
        flag, equals, value = rest.pop(0).partition("=")
        if not flag.startswith("--"):
            raise UsageError(f"unrecognized arguments: {flag}{equals}{value}")
        if not equals:
            value = rest.pop(0) if rest and not rest[0].startswith("--") else "true"
        warnings += _check_unshared(Setting(flag[2:], value, flag), strict=True)
    return warnings


def _refuse_lost_protection(ignored: Sequence[str], settings: Sequence[Setting], file: str) -> None:
    """Raise UsageError if a file silences a flag or variable about access, and lacks its own."""
    in_file = {setting.name for setting in settings}
    for source in ignored:
        name = source.removeprefix("--").removeprefix("ETCD_").lower().replace("_", "-")
        is_about_tls = any(word in name for word in ("cert-", "trusted-ca", "crl-"))
        is_known = name in SHARED or name in UNSUPPORTED
        if is_known and (is_about_tls or name in ACCESS) and name not in in_file:
            raise UsageError(f"{source} controls access, but {file} replaces it: set it there")


def _place(name: str) -> str:
    """The attribute of the arguments for one of etcd's flags."""
    return name.removeprefix("experimental-").replace("-", "_")


def _drop_flags(given: argparse.Namespace, parser: argparse.ArgumentParser) -> list[str]:
    """Reset the etcd flags given on the command line to their defaults, and list them."""
    dropped = []
    defaults = parser.parse_args([])
    for name in SHARED:
        place = _place(name)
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
        usual, reason = UNSUPPORTED[name], REASONS[name]
        if not value or usual in (value, TRUTH.get(value.lower())):
            return []
        # A client that needs more gets etcd's error for it, so nothing goes wrong unnoticed.
        if usual.isdecimal() and value.isdecimal() and float(value) > int(usual):
            return [f"{source} has no effect in raftkv: {reason}"]
        raise UsageError(
            f"{source}: raftkv cannot do what {value!r} asks for: {reason}; remove this setting"
        )
    if name.startswith(HARMLESS):
        return [f"{source} has no effect in raftkv"]
    if strict:
        raise UsageError(f"{source} is not a setting that raftkv knows; correct or remove it")
    # Other programs use the prefix too, such as Kubernetes for a Service that is called etcd.
    return [f"{source} is ignored: it is not a setting that raftkv knows"]


def _add_defaults(given: argparse.Namespace) -> None:
    """Use etcd's default directory and client URL, where the arguments name none."""
    given.data_dir = given.data_dir or f"{given.name or 'default'}.etcd"
    if not (given.listen_client_urls or given.etcd_listen or given.client_listen):
        given.listen_client_urls = f"{'https' if given.tls_cert else 'http'}://{CLIENT_URL}"


def _read_file(file: str) -> list[Setting]:
    """The settings that have a value. Raises UsageError."""
    try:
        text = read_yaml_text(file, bytes_max=FILE_BYTES_MAX)
        _refuse_no_break_space(text)
        root = yaml.compose(text, yaml.SafeLoader)
    except OSError as error:
        raise UsageError(f"{file}: {error.strerror}") from None
    except (ValueError, RecursionError, yaml.YAMLError) as error:
        raise UsageError(f"{file}: {' '.join(str(error).split())}") from None
    found: dict[str, Setting] = {}
    for setting in _settings_in(root, file, None):
        if found.setdefault(setting.name, setting) is not setting:
            raise UsageError(f"{setting.source} is set twice")
    return [setting for setting in found.values() if setting.value]


def _refuse_no_break_space(text: str) -> None:
    """YAML takes such a space for a part of the key or the value beside it. Raises ValueError."""
    for number, line in enumerate(text.split("\n"), 1):
        if re.search(r"^\s*\xa0|\xa0:|:\s*\xa0|\xa0\s*$", line.partition("#")[0]):
            raise ValueError(f"line {number} has a no-break space: replace it with a plain space")


def _settings_in(node: Any, file: str, prefix: str | None) -> Iterator[Setting]:
    """The settings in a YAML mapping, as written. `prefix`: its section's, or None at the top."""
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
