"""Pulls a container's image according to its pull policy, with the pod's pull secrets."""

from __future__ import annotations

import logging
from collections.abc import Sequence

import trio

from k8slite.api.kinds import SECRETS
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.api.values.duration import format_duration
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.kubelet.context import Context
from k8slite.kubelet.images.credentials import (
    BadCredentials,
    Credential,
    Keyring,
    read_secret,
)
from k8slite.kubelet.images.logins import read_logins
from k8slite.kubelet.images.reference import InvalidReference, Reference, parse_reference
from k8slite.kubelet.problem import StartProblem
from k8slite.kubelet.runtime.interface import Image, RuntimeFailure

log = logging.getLogger(__name__)


async def ensure_image(context: Context, pod: Obj, image: str, policy: str, name: str) -> None:
    """Make a container's image available, pulling it if the pull policy requires that.

    `policy` is Always, IfNotPresent or Never. `name` is the container's name, for events.

    Raises StartProblem.
    """
    try:
        reference = parse_reference(image)
    except InvalidReference as error:
        context.event(pod, "Warning", "InspectFailed", str(error), name)
        context.event(pod, "Warning", "Failed", "Error: InvalidImageName", name)
        raise StartProblem("InvalidImageName", str(error), image=image) from None
    found = await context.runtime.image_status(image)
    if found is not None and policy != "Always" and (policy == "Never" or not found.provisional):
        text = f'Container image "{image}" already present on machine'
        context.event(pod, "Normal", "Pulled", _with_substitute(found, text), name)
        return
    if policy == "Never":
        text = f'Container image "{image}" is not present with pull policy of Never'
        context.event(pod, "Warning", "ErrImageNeverPull", text, name)
        context.event(pod, "Warning", "Failed", "Error: ErrImageNeverPull", name)
        raise StartProblem("ErrImageNeverPull", text, image=image)
    context.event(pod, "Normal", "Pulling", f'Pulling image "{image}"', name)
    started = trio.current_time()
    try:
        credentials = await _credentials(context, pod, reference)
        pulled = await context.runtime.pull_image(image, credentials)
    except RuntimeFailure as error:
        text = f'Failed to pull image "{image}": {error}'
        context.event(pod, "Warning", "Failed", text, name)
        context.event(pod, "Warning", "Failed", "Error: ErrImagePull", name)
        raise StartProblem("ErrImagePull", str(error), image=image) from None
    if pulled.provisional:
        context.event(pod, "Warning", "ImageFallback", pulled.substitute, name)
        text = f'Container image "{image}" already present on machine'
        context.event(pod, "Normal", "Pulled", text, name)
        return
    took = format_duration(trio.current_time() - started)
    text = (
        f'Successfully pulled image "{image}" in {took} ({took} including waiting). '
        f"Image size: {pulled.size_bytes} bytes."
    )
    context.event(pod, "Normal", "Pulled", _with_substitute(pulled, text), name)


def _with_substitute(image: Image, text: str) -> str:
    return f"{image.substitute}. {text}" if image.substitute else text


async def _credentials(context: Context, pod: Obj, reference: Reference) -> tuple[Credential, ...]:
    """Return the credentials from the pod's pull secrets, then from the node's configuration."""
    keyring = Keyring()
    missing = []
    for entry in pod["spec"].get("imagePullSecrets") or ():
        secret = entry.get("name")
        if not secret:
            continue
        try:
            found = await context.api.get(SECRETS, secret, pod["metadata"]["namespace"])
            keyring.add(read_secret(found))
        except (ApiError, *REQUEST_ERRORS, BadCredentials) as error:
            log.warning("pull secret=%s cannot be used: %s", secret, error)
            missing.append(secret)
    if missing:
        text = (
            f"Unable to retrieve some image pull secrets ({', '.join(missing)}); "
            "attempting to pull the image may not succeed."
        )
        context.event(pod, "Warning", "FailedToRetrieveImagePullSecret", text)
    config, repository = context.config, reference.repository
    paths = [path for path in (*config.podman_auth, config.docker_config) if path]
    own = await trio.to_thread.run_sync(_of_node, paths, repository) if paths else []
    return tuple(dict.fromkeys((*keyring.lookup(repository), *keyring.others(repository), *own)))


def _of_node(paths: Sequence[str], repository: str) -> list[Credential]:
    """Return the credentials from the node's login files, or from their credential helpers."""
    return [
        credential
        for logins in read_logins(paths, log.warning)
        for credential in (*logins.for_registry(repository), *logins.for_other_hosts(repository))
    ]
