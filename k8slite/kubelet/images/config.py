"""The part of an image's configuration that says how to run its containers. Pure."""

from __future__ import annotations

from typing import Any

import attrs

from k8slite.kubelet.images.archive import BadArchive


@attrs.frozen
class ImageConfig:
    """The runtime configuration in an image, as in the OCI image specification."""

    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    env: tuple[str, ...] = ()
    working_dir: str = ""
    user: str = ""
    stop_signal: str = ""
    volumes: tuple[str, ...] = ()

    def document(self) -> dict[str, Any]:
        """Return the value of the field `config` in an image's configuration."""
        return {
            "Entrypoint": self.entrypoint,
            "Cmd": self.command,
            "Env": self.env,
            "WorkingDir": self.working_dir,
            "User": self.user,
            "StopSignal": self.stop_signal,
            "Volumes": {path: {} for path in self.volumes},
        }


def config_of(document: dict[str, Any]) -> ImageConfig:
    """Parse the supported part of an image configuration. Raises BadArchive for invalid types."""

    def mapping(outer: dict[str, Any], key: str) -> dict[str, Any]:
        value = outer.get(key) or {}
        if not isinstance(value, dict):
            raise BadArchive(f"the image's configuration has {key} that is not an object")
        return value

    inner = mapping(document, "config")

    def strings(key: str) -> tuple[str, ...]:
        value = inner.get(key) or []
        if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
            raise BadArchive(f"the image's configuration has {key} that is not a list of strings")
        return tuple(value)

    def string(key: str) -> str:
        value = inner.get(key) or ""
        if not isinstance(value, str):
            raise BadArchive(f"the image's configuration has {key} that is not a string")
        return value

    return ImageConfig(
        strings("Entrypoint"),
        strings("Cmd"),
        strings("Env"),
        string("WorkingDir"),
        string("User"),
        string("StopSignal"),
        tuple(mapping(inner, "Volumes")),
    )
