"""Reads the API objects that a pod refers to: ConfigMaps, Secrets, claims, tokens.

Missing objects are omitted; the pure modules decide what that means. Tokens are cached for 80 % of
their lifetime.
"""

from __future__ import annotations

from collections.abc import Iterable

import attrs
import trio

from k8slite.api import meta
from k8slite.api.helpers.volume_match import ATTACHED_TO, local_unique_name
from k8slite.api.kinds import (
    CONFIG_MAPS,
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    SECRETS,
    SERVICE_ACCOUNTS,
)
from k8slite.api.meta import Obj, is_controlled_by, key, parse_time
from k8slite.api.status import NOT_FOUND, ApiError, ignoring
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.kubelet.inputs.environment import Sources
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.kubelet.volumes.csi_source import source_of
from k8slite.kubelet.volumes.volumes import (
    BlockDevice,
    Claimed,
    DeviceMount,
    HostPath,
    TokenRequest,
    claim_name,
    is_read_only_claim,
)
from raftkv.base.host import Host

KINDS = {"configMap": CONFIG_MAPS, "secret": SECRETS}
READS_AT_ONCE = 4
"""For each pod. More would open more connections, which costs time on a slow link."""


async def fetch(api: Api, namespace: str, references: Iterable[tuple[str, str]]) -> Sources:
    """Fetch the referenced objects, skipping missing ones. Raises ApiError or ClientError."""
    wanted = dict.fromkeys(references)
    remaining = iter(wanted)
    found = {}
    errors: list[Exception] = []

    async def read() -> None:
        try:
            for kind, name in remaining:
                with ignoring(NOT_FOUND):
                    found[kind, name] = await api.get(KINDS[kind], name, namespace)
        except REQUEST_ERRORS as error:
            errors.append(error)
            nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        for _ in range(min(len(wanted), READS_AT_ONCE)):
            nursery.start_soon(read)
    if errors:
        raise errors[0]
    return Sources(found)


async def fetch_claims(api: Api, pod: Obj) -> dict[str, Claimed]:
    """Return what backs each bound claim that the pod uses, by claim name.

    Raises ConfigFailure if the claim of a generic ephemeral volume belongs to another pod.
    """
    paths: dict[str, Claimed] = {}
    for volume in pod["spec"].get("volumes") or ():
        claim = claim_name(pod, volume)
        if not claim:
            continue
        try:
            found = await api.get(PERSISTENT_VOLUME_CLAIMS, claim, pod["metadata"]["namespace"])
            if volume.get("ephemeral") and not is_controlled_by(found, pod):
                raise ConfigFailure(
                    f"PVC {key(found)} was not created for pod {key(pod)} (pod is not owner)"
                )
            bound = found["spec"].get("volumeName")
            if not bound:
                continue
            persistent = await api.get(PERSISTENT_VOLUMES, bound)
        except ApiError as error:
            if error.code != NOT_FOUND:
                raise
            continue
        spec = persistent["spec"]
        local = spec.get("hostPath") or spec.get("local")
        # Each of the volumes that share a claim gets its own flag in `content_of`.
        sharing = (each for each in pod["spec"]["volumes"] if claim_name(pod, each) == claim)
        read_only = all(map(is_read_only_claim, sharing))
        if local:
            path = local["path"]
            own = claim if spec.get("local") and not read_only else ""
            is_block = spec.get("volumeMode") == "Block"
            node = meta.annotations(persistent).get(ATTACHED_TO)
            unique_name = "" if node is None else local_unique_name(bound)
            options = tuple(spec.get("mountOptions") or ())
            device_mount = DeviceMount(local.get("fsType") or "ext4", options)
            directory = HostPath(
                path,
                "Directory" if spec.get("local") else local.get("type") or "",
                claim=own,
                attached_to=node,
                unique_name=unique_name,
                read_only="ro" in options,
                device_mount=device_mount if spec.get("local") else None,
            )
            paths[claim] = BlockDevice(path, read_only) if is_block else directory
        elif spec.get("csi"):
            paths[claim] = source_of(persistent, found, read_only=read_only)
    return paths


@attrs.frozen
class _Token:
    token: str
    renew_at: float


class TokenCache:
    """The service account tokens of a pod."""

    def __init__(self, api: Api, host: Host) -> None:
        self._api = api
        self._host = host
        self._tokens: dict[TokenRequest, _Token] = {}

    async def get(self, pod: Obj, wanted: Iterable[TokenRequest]) -> dict[TokenRequest, str]:
        """Return the requested tokens, renewing any that are due.

        Raises ApiError or ClientError.
        """
        result = {}
        for request in wanted:
            kept = self._tokens.get(request)
            if kept is None or kept.renew_at <= self._host.now():
                kept = self._tokens[request] = await self._request(pod, request)
            result[request] = kept.token
        return result

    async def _request(self, pod: Obj, request: TokenRequest) -> _Token:
        made = await create_token(self._api, pod, request)
        now = self._host.now()
        ends = parse_time(made["expirationTimestamp"])
        return _Token(made["token"], now + max(1.0, 0.8 * (ends - now)))


async def create_token(api: Api, pod: Obj, request: TokenRequest) -> Obj:
    """Request a token for the pod's service account, with its expirationTimestamp.

    Raises ApiError or ClientError.
    """
    meta = pod["metadata"]
    body: Obj = {
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenRequest",
        "metadata": {},
        "spec": {
            "audiences": [request.audience] if request.audience else [],
            "expirationSeconds": request.expiration_seconds,
            "boundObjectRef": {
                "apiVersion": "v1",
                "kind": "Pod",
                "name": meta["name"],
                "uid": meta["uid"],
            },
        },
    }
    answer = await api.create(
        SERVICE_ACCOUNTS,
        body,
        namespace=meta["namespace"],
        name=pod["spec"].get("serviceAccountName") or "default",
        subresource="token",
    )
    status: Obj = answer["status"]
    return status
