"""Docker credential helpers: programs that store registry passwords.

The configuration names a helper for a registry (`credHelpers`) or for all (`credsStore`); the
program is `docker-credential-NAME`. Blocking; may take seconds.

https://github.com/docker/docker-credential-helpers
"""

from __future__ import annotations

import logging
import subprocess
from typing import Any, Final

import orjson

from k8slite.kubelet.images.credentials import Credential
from k8slite.text_files import decode_text

__all__ = ["ask_helper"]

log = logging.getLogger(__name__)

ANSWER_SECONDS: Final = 10.0
HUB: Final = "https://index.docker.io/v1/"
"""The name of Docker Hub in docker's configuration."""
TOKEN: Final = "<token>"
"""The user name if the secret is an identity token."""


def ask_helper(config: bytes, repository: str) -> list[Credential]:
    """Return the helper's credentials for an image's `DOMAIN/PATH`; empty if there is no helper or
    it fails.
    """
    domain = repository.partition("/")[0]
    server = HUB if domain == "docker.io" else domain
    name = _helper_for(config, server)
    if not name:
        return []
    program = f"docker-credential-{name}"
    try:
        done = subprocess.run(
            [program, "get"],
            input=server.encode(),
            capture_output=True,
            check=False,
            timeout=ANSWER_SECONDS,
        )
        if done.returncode:
            log.info(
                "%s has no credentials for %s: %s", program, server, done.stdout.decode().strip()
            )
            return []
        answer = orjson.loads(done.stdout)
        user, secret = str(answer["Username"]), str(answer["Secret"])
    except (OSError, subprocess.SubprocessError, ValueError, KeyError, TypeError) as error:
        log.warning("%s cannot be used: %s", program, error)
        return []
    return [Credential(identity_token=secret) if user == TOKEN else Credential(user, secret)]


def _helper_for(config: bytes, server: str) -> str:
    try:
        document: Any = orjson.loads(decode_text(config, "docker's configuration"))
        found = (document.get("credHelpers") or {}).get(server) or document.get("credsStore")
    except (ValueError, AttributeError):
        return ""
    return found if isinstance(found, str) and "/" not in found else ""
