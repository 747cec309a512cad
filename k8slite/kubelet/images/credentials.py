"""Registry credentials, from docker's configuration files and pull secrets. Pure.

The matching rules are those of Kubernetes' credential provider. A key is a host with optional port
and path, possibly as a URL; each part of the host may be a pattern (`*.example.com`). All matching
credentials are tried, the most specific key first. The path of a pull secret's key is a string
prefix, as in Kubernetes. That of a saved login matches whole components, as in Podman.
"""

from __future__ import annotations

import base64
import binascii
import fnmatch
from collections.abc import Iterable, Mapping
from typing import Any, Final

import attrs
import orjson

from raftkv.base.text_files import decode_text

CONFIG_KIND: Final = "kubernetes.io/dockerconfigjson"
OLD_KIND: Final = "kubernetes.io/dockercfg"
HUB: Final = "index.docker.io"
HUB_NAMES: Final = ("docker.io", "registry-1.docker.io", "registry.hub.docker.com")


class BadCredentials(ValueError):
    """An invalid configuration or secret; the text describes the error."""


@attrs.frozen
class Credential:
    """A credential for an image registry.

    `identity_token` is exchanged for an access token at the registry's token server.
    `registry_token` is sent as it is. `only_for` is "" if it is for the image's registry; otherwise
    the key of another host, which a mirror or a redirect may lead to. `saved_in` is the file or
    helper on the user's machine that it comes from, or "" if a pod or a command supplied it.
    """

    username: str = ""
    password: str = attrs.field(default="", repr=False)
    identity_token: str = attrs.field(default="", repr=False)
    registry_token: str = attrs.field(default="", repr=False)
    only_for: str = ""
    saved_in: str = attrs.field(default="", eq=False, kw_only=True)


@attrs.define
class Keyring:
    """Credentials by registry or repository."""

    _entries: list[tuple[str, Credential]] = attrs.field(factory=list)

    def add(self, entries: Mapping[str, Credential]) -> None:
        for key, credential in entries.items():
            self._entries.append((normal_key(key), credential))
        self._entries.sort(key=lambda entry: entry[0], reverse=True)

    def lookup(self, repository: str) -> list[Credential]:
        """Return the credentials for an image's `DOMAIN/PATH`, most specific first, without
        duplicates.
        """
        return list(
            dict.fromkeys(each for key, each in self._entries if _covers(key, each, repository))
        )

    def others(self, repository: str) -> list[Credential]:
        """Return the credentials for other registries than this image's, with their key in
        `only_for`.
        """
        return [
            attrs.evolve(credential, only_for=key)
            for key, credential in self._entries
            if key and ("*" in key or not _covers(key, credential, repository))
        ]


def keyring_of_others(credentials: Iterable[Credential]) -> Keyring:
    """Return a keyring with those credentials that have an `only_for`."""
    keyring = Keyring()
    for each in credentials:
        if each.only_for:
            keyring.add({each.only_for: each})
    return keyring


def normal_key(key: str) -> str:
    """Normalize a key: `https://HOST/v1/` becomes HOST, and Docker Hub has one name."""
    bare = key.removeprefix("https://").removeprefix("http://")
    host, slash, path = bare.partition("/")
    if path in ("v1", "v2", "v1/", "v2/") or path.startswith(("v1/", "v2/")):
        slash, path = "", path[3:]
        slash = "/" if path else ""
    host = HUB if host.lower() in HUB_NAMES else host.lower()
    return f"{host}{slash}{path}".rstrip("/")


def _covers(key: str, credential: Credential, repository: str) -> bool:
    pattern, _, prefix = key.partition("/")
    domain, _, path = repository.partition("/")
    domain = HUB if domain.lower() in HUB_NAMES else domain.lower()
    if prefix and not f"{path}/".startswith(f"{prefix}/" if credential.saved_in else prefix):
        return False
    pattern_host, _, pattern_port = pattern.partition(":")
    host, _, port = domain.partition(":")
    globs = pattern_host.split(".")
    labels = host.split(".")
    return (
        pattern_port == port
        and len(globs) == len(labels)
        and all(map(fnmatch.fnmatchcase, labels, globs))
    )


def read_secret(secret: Mapping[str, Any]) -> dict[str, Credential]:
    """Return the credentials in a pull secret; empty for other types. Raises BadCredentials."""
    keys = {CONFIG_KIND: ".dockerconfigjson", OLD_KIND: ".dockercfg"}
    kind = secret.get("type", "")
    data = (secret.get("data") or {}).get(keys.get(kind, ""))
    if data is None:
        return {}
    try:
        raw = base64.b64decode(data, validate=True)
    except (binascii.Error, ValueError):
        raise BadCredentials(f"{keys[kind]} is not base64") from None
    return _read_auths(parse_config(raw)) if kind == OLD_KIND else read_config(raw)


def read_config(raw: bytes) -> dict[str, Credential]:
    """Return the `auths` of docker's `config.json`; credential helpers are not called.

    Raises BadCredentials.
    """
    return _read_auths(object_in(parse_config(raw), "auths"))


def parse_config(raw: bytes) -> dict[str, Any]:
    """Parse a config.json, which may be empty. Raises BadCredentials."""
    try:
        document = orjson.loads(decode_text(raw).strip() or "{}")
    except ValueError as error:
        raise BadCredentials(f"not JSON: {error}") from None
    if not isinstance(document, dict):
        raise BadCredentials("must be an object")
    return document


def field_of(document: Mapping[str, Any], name: str) -> Any:
    """Return a field or None. Like Go's JSON decoder, this ignores the case of its name."""
    return next((value for key, value in document.items() if key.lower() == name.lower()), None)


def object_in(document: Mapping[str, Any], name: str) -> dict[str, Any]:
    """Return a field that is an object, null or missing. Raises BadCredentials."""
    value = field_of(document, name)
    if not isinstance(value, dict | None):
        raise BadCredentials(f"{name} must be an object")
    return value or {}


def _read_auths(auths: dict[str, Any]) -> dict[str, Credential]:
    return {key: found for key, entry in auths.items() if (found := read_entry(key, entry))}


def read_entry(key: str, entry: Any) -> Credential | None:
    """Return one entry of `auths`, or None if it is empty. Raises BadCredentials."""
    if not isinstance(entry, dict | None):
        raise BadCredentials(f"auths of {key} must be an object")
    names = ("auth", "username", "password", "identitytoken", "registrytoken")
    texts = [field_of(entry or {}, name) or "" for name in names]
    if not all(isinstance(text, str) for text in texts):
        raise BadCredentials(f"auths of {key} must be strings")
    auth, username, password, *tokens = texts
    if auth:
        try:
            pair = base64.b64decode(auth + "==").decode()  # Kubernetes does not require padding.
        except ValueError:
            raise BadCredentials(f"auth of {key} is not base64") from None
        username, colon, password = pair.rstrip("\0").partition(":")
        if not colon:
            raise BadCredentials(f"auth of {key} must be USER:PASSWORD in base64")
    found = Credential(username, password, *tokens)
    return None if found == Credential() else found
