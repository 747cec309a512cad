"""Docker credential helpers: programs that store registry passwords.

The configuration names a helper for a registry (`credHelpers`) or for all (`credsStore`); the
program is `docker-credential-NAME`. Blocking; may take seconds.

https://github.com/docker/docker-credential-helpers
"""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from k8slite.kubelet.images.credentials import (
    Credential,
    field_of,
    normal_key,
    object_in,
    parse_config,
)
from raftkv.base.programs import why_not_started

ANSWER_SECONDS: Final = 10.0
HUB: Final = "https://index.docker.io/v1/"
"""The name of Docker Hub in docker's configuration."""
TOKEN: Final = "<token>"
"""The user name if the secret is an identity token."""
NOT_FOUND: Final = "credentials not found"
"""The start of a helper's answer if the user has not logged in to the registry."""


class Helper(NamedTuple):
    """A helper, and the name under which it stores a registry's login."""

    name: str
    server: str
    is_exclusive: bool
    """Whether `credHelpers` names it, which disables the file's own `auths` for the registry."""

    def ask(self, warn: Callable[[str], Any]) -> list[Credential]:
        """Return the stored login; empty if there is none or the helper fails."""
        program = f"docker-credential-{self.name}"
        try:
            done = subprocess.run(
                [program, "get"],
                input=self.server.encode(),
                capture_output=True,
                check=False,
                timeout=ANSWER_SECONDS,
            )
            if done.returncode:
                said = (done.stdout or done.stderr).decode(errors="replace").strip()
                if NOT_FOUND not in said:
                    warn(f"{program} failed for {self.server}: {said[:200]}")
                return []
            answer = parse_config(done.stdout)
        except OSError as error:
            warn(f"{program} cannot be used: {why_not_started(program, error)}")
            return []
        except (subprocess.SubprocessError, ValueError) as error:
            warn(f"{program} cannot be used: {error}")
            return []
        user, secret = (str(field_of(answer, name) or "") for name in ("Username", "Secret"))
        if user == TOKEN:
            return [Credential(identity_token=secret, saved_in=program)]
        return [Credential(user, secret, saved_in=program)] if user or secret else []


def helper_for(config: Mapping[str, Any], domain: str) -> Helper | None:
    """Return the helper that a configuration names for a registry. Raises BadCredentials."""
    registry = normal_key(domain)
    server = HUB if registry == normal_key(HUB) else domain
    named = object_in(config, "credHelpers")
    # Docker and Podman have different keys for Docker Hub. A helper knows the one in the file.
    keys = [key for key in (server, *named) if key in named and normal_key(key) == registry]
    name = named[keys[0]] if keys else field_of(config, "credsStore")
    if not isinstance(name, str) or not name or "/" in name:
        return None
    return Helper(name, keys[0] if keys else server, is_exclusive=bool(keys))
