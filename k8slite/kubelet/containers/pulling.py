"""Pulls a container's image according to its pull policy, with the pod's pull secrets.

As in Kubernetes, an image that was pulled with a secret counts as absent for a pod without it.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

import attrs
import trio

from k8slite.api.kinds import SECRETS
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.api.values.duration import format_duration
from k8slite.client.errors import REQUEST_ERRORS, ClientError
from k8slite.kubelet.context import Context
from k8slite.kubelet.images.credentials import (
    BadCredentials,
    Credential,
    Keyring,
    read_secret,
)
from k8slite.kubelet.images.logins import read_logins
from k8slite.kubelet.images.pull_records import PullRecords, PullSecret, digest_of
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
    is_current = found and policy != "Always" and (policy == "Never" or not found.provisional)
    if found is not None and is_current and await _may_use(context, pod, reference, found):
        text = f'Container image "{image}" already present on machine'
        context.event(pod, "Normal", "Pulled", _with_substitute(found, text), name)
        return
    if policy == "Never":
        text = f'Container image "{image}" is not present with pull policy of Never'
        if found is not None:
            text += ": it was pulled with a pull secret, which this pod's imagePullSecrets lack"
        context.event(pod, "Warning", "ErrImageNeverPull", text, name)
        context.event(pod, "Warning", "Failed", "Error: ErrImageNeverPull", name)
        raise StartProblem("ErrImageNeverPull", text, image=image)
    context.event(pod, "Normal", "Pulling", f'Pulling image "{image}"', name)
    started = trio.current_time()
    try:
        pulled = await _pull(context, pod, image, found)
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


@attrs.define
class _Secrets:
    """A pod's pull secrets. `matching` has the logins for one repository."""

    keyring: Keyring = attrs.Factory(Keyring)
    matching: list[PullSecret] = attrs.Factory(list)
    missing: list[str] = attrs.Factory(list)


async def _read_secrets(context: Context, pod: Obj, repository: str) -> _Secrets:
    secrets = _Secrets()
    namespace = pod["metadata"]["namespace"]
    names = (entry.get("name") for entry in pod["spec"].get("imagePullSecrets") or ())
    for name in filter(None, names):
        try:
            found = await context.api.get(SECRETS, name, namespace)
            logins = read_secret(found)
        except (*REQUEST_ERRORS, BadCredentials) as error:
            log.warning("pull secret=%s cannot be used: %s", name, error)
            secrets.missing.append(name)
            if isinstance(error, ClientError) or (isinstance(error, ApiError) and error.code > 404):
                # Containers must be able to restart during an outage of the API.
                secrets.matching.append(PullSecret(f"{namespace}/{name}"))
            continue
        secrets.keyring.add(logins)
        own = Keyring()
        own.add(logins)
        secrets.matching += (
            PullSecret(f"{namespace}/{name}", found["metadata"]["uid"], digest_of(login))
            for login in own.lookup(repository)
        )
    return secrets


async def _may_use(context: Context, pod: Obj, reference: Reference, image: Image) -> bool:
    """Whether the pod may use a stored image without proving that it can pull it."""
    if image.loaded or context.config.pull_records is None:
        return True
    records = PullRecords(context.config.pull_records)
    if records.allows(image.id, reference, ()):
        return True
    secrets = await _read_secrets(context, pod, reference.repository)
    return records.allows(image.id, reference, secrets.matching)


async def _pull(context: Context, pod: Obj, image: str, before: Image | None) -> Image:
    """Pull an image, and record the secrets that it took. Raises RuntimeFailure and OSError."""
    reference = parse_reference(image)
    uid = pod["metadata"]["uid"]
    secrets = await _read_secrets(context, pod, reference.repository)
    credentials = await _credentials(context, pod, reference, secrets)
    if context.config.pull_records is None:
        return await context.runtime.pull_image(image, credentials)
    records = PullRecords(context.config.pull_records)
    if before is not None and not before.loaded and records.allows(before.id, reference, ()):
        records.add(before.id, reference, ())  # it stays free if the registry has no newer one
    used = [each for each in secrets.matching if each.uid]
    if used:
        records.mark(reference, uid)
    try:
        pulled = await context.runtime.pull_image(image, credentials)
    except RuntimeFailure:
        records.unmark(reference, uid)
        raise
    if not (pulled.loaded or pulled.substitute):
        records.add(pulled.id, reference, used)
    records.unmark(reference, uid)  # not after a cancellation, which the download outlives
    return pulled


async def _credentials(
    context: Context, pod: Obj, reference: Reference, secrets: _Secrets
) -> tuple[Credential, ...]:
    """Return the credentials from the pod's pull secrets, then from the node's configuration."""
    keyring = secrets.keyring
    if secrets.missing:
        text = (
            f"Unable to retrieve some image pull secrets ({', '.join(secrets.missing)}); "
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
