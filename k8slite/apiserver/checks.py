"""Checks configuration files before anything is started with them."""

from __future__ import annotations

from collections.abc import Callable

from k8slite.apiserver.admission_configuration import read_admission
from k8slite.apiserver.audit.policy import read_policy
from k8slite.apiserver.auth.configuration import read_authentication, read_authorization
from k8slite.apiserver.store.encryption import read_encryption

READERS: dict[str, Callable[[str], object]] = {
    "admission_control_config_file": read_admission,
    "audit_policy_file": read_policy,
    "authentication_config": read_authentication,
    "authorization_config": read_authorization,
    "encryption_provider_config": read_encryption,
}


def check_file(setting: str, text: str) -> None:
    """Validate a config file's text. Raises a ValueError that says what is wrong and where."""
    reader = READERS.get(setting)
    if reader is not None:
        reader(text)
