"""Reads the credentials that `docker login`, `podman login` and `buildah login` have saved.

The files are read for each pull, so a new login applies at once. Blocking, since credential
helpers are programs.
"""

from __future__ import annotations

import os
from pathlib import Path

import attrs

from k8slite.kubelet.images.credentials import BadCredentials, Credential, Keyring, read_config
from k8slite.kubelet.images.helpers import ask_helper
from k8slite.kubelet.images.mirrors import BadHosts, ways_to
from k8slite.text_files import read_host_file


def podman_auth_paths() -> tuple[str, ...]:
    """Return the paths of Podman's auth.json in the order of containers-auth.json(5)."""
    if chosen := os.environ.get("REGISTRY_AUTH_FILE"):
        return (chosen,)
    runtime = os.environ.get("XDG_RUNTIME_DIR")
    session = f"{runtime}/containers" if runtime else f"/run/containers/{_host_uid()}"
    config = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    return f"{session}/auth.json", f"{config}/containers/auth.json"


def _host_uid() -> int:
    """Return the user's real ID, also in a rootless cluster, whose processes see the ID 0."""
    mapping = read_host_file("/proc/self/uid_map").split()
    return os.getuid() or (int(mapping[1]) if mapping else 0)


@attrs.frozen
class Logins:
    """The contents of one config.json or auth.json."""

    config: bytes
    keyring: Keyring

    def for_registry(self, repository: str) -> list[Credential]:
        """Return the credentials for an image's `DOMAIN/PATH`."""
        return self.keyring.lookup(repository) or ask_helper(self.config, repository)

    def for_other_hosts(self, repository: str) -> list[Credential]:
        """Return the credentials for the hosts that a mirror or a redirect may lead to."""
        domain, found = repository.partition("/")[0], self.keyring.others(repository)
        try:
            mirrors = {host.netloc for host in ways_to(domain) if host} - {"", domain}
        except BadHosts:  # The pull reports it.
            return found
        for mirror in sorted(mirrors):
            stored = ask_helper(self.config, mirror)
            found += [attrs.evolve(each, only_for=mirror) for each in stored]
        return found


def read_logins(path: str) -> Logins:
    """Read a file, which need not exist. Raises BadCredentials."""
    keyring = Keyring()
    try:
        config = Path(path).read_bytes() if os.path.exists(path) else b"{}"
        keyring.add(read_config(config))
    except (OSError, BadCredentials) as error:
        raise BadCredentials(f"{path} cannot be used: {error}") from error
    return Logins(config, keyring)
