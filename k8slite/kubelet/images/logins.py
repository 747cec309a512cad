"""Reads the credentials that `docker login`, `podman login` and `buildah login` have saved.

The files are read for each pull, so a new login applies at once. Blocking, since credential
helpers are programs.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.kubelet.images.credentials import (
    BadCredentials,
    Credential,
    Keyring,
    object_in,
    parse_config,
    read_entry,
)
from k8slite.kubelet.images.helpers import helper_for
from k8slite.kubelet.images.mirrors import BadHosts, is_mirror, ways_to
from k8slite.kubelet.images.puller import docker_config_path
from raftkv.base.text_files import read_host_file

Warn = Callable[[str], Any]
INLINE: Final = "$DOCKER_AUTH_CONFIG"
"""The source that is no file: a variable with JSON, which Docker prefers to its config.json."""
LEGACY_NAME: Final = ".dockercfg"
"""Docker's former file, whose whole content is the `auths`."""


def login_sources() -> tuple[str, ...]:
    """Return the places of the user's logins, in the order of containers-auth.json(5)."""
    runtime = os.environ.get("XDG_RUNTIME_DIR")
    session = f"{runtime}/containers" if runtime else f"/run/containers/{_host_uid()}"
    config = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    return (
        os.environ.get("REGISTRY_AUTH_FILE") or f"{session}/auth.json",
        f"{config}/containers/auth.json",
        INLINE,
        docker_config_path(),
        os.path.expanduser(f"~/{LEGACY_NAME}"),
    )


def _host_uid() -> int:
    """Return the user's real ID, also in a rootless cluster, whose processes see the ID 0."""
    mapping = read_host_file("/proc/self/uid_map").split()
    return os.getuid() or (int(mapping[1]) if mapping else 0)


@attrs.frozen
class Logins:
    """The contents of one config.json or auth.json. `warn` is told about helpers that fail."""

    config: dict[str, Any]
    keyring: Keyring
    warn: Warn

    def for_registry(self, repository: str) -> list[Credential]:
        """Return the credentials for an image's `DOMAIN/PATH`."""
        return self._ask(repository.partition("/")[0]) + self.keyring.lookup(repository)

    def for_other_hosts(self, repository: str) -> list[Credential]:
        """Return the credentials for the hosts that a mirror or a redirect may lead to."""
        domain = repository.partition("/")[0]
        try:
            mirrors = {host.netloc for host in ways_to(domain) if host and is_mirror(host, domain)}
        except BadHosts:  # The pull reports it.
            mirrors = set()
        stored = [
            attrs.evolve(each, only_for=mirror)
            for mirror in sorted(mirrors)
            for each in self._ask(mirror)
        ]
        return stored + self.keyring.others(repository)

    def _ask(self, domain: str) -> list[Credential]:
        helper = helper_for(self.config, domain)
        return helper.ask(self.warn) if helper else []


def read_logins(sources: Iterable[str], warn: Warn) -> list[Logins]:
    """Read files, which need not exist.

    A broken file or entry is skipped with a warning, since the image may need no login.
    """
    found = []
    for source in dict.fromkeys(sources):
        try:
            found.append(_read(source, warn))
        except (OSError, BadCredentials) as error:
            warn(f"{source} cannot be used: {getattr(error, 'strerror', None) or error}")
    return found


def _read(source: str, warn: Warn) -> Logins:
    if source == INLINE:
        config = parse_config(os.fsencode(os.environ.get(INLINE[1:], "")))
    else:
        config = parse_config(Path(source).read_bytes()) if os.path.exists(source) else {}
    if os.path.basename(source) == LEGACY_NAME and "auths" not in config:
        config = {"auths": config}
    object_in(config, "credHelpers")  # Checked here, so that no lookup can fail later.
    keyring = Keyring()
    # A URL stands for its whole host, and comes after a key that is just the host's name.
    auths = sorted(object_in(config, "auths").items(), key=lambda item: "://" in item[0])
    for key, entry in auths:
        try:
            credential = read_entry(key, entry)
        except BadCredentials as error:
            warn(f"{source}: {error}")
            continue
        domain = key.split("://")[-1].partition("/")[0]
        helper = helper_for(config, domain)
        if credential and not (helper and helper.is_exclusive):
            keyring.add(
                {domain if "://" in key else key: attrs.evolve(credential, saved_in=source)}
            )
    return Logins(config, keyring, warn)
