"""The ServiceAccount plugin's limits: which secrets a pod may use."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from k8slite.api.helpers.pod_references import references_of
from k8slite.api.meta import Obj
from k8slite.api.status import forbidden
from k8slite.apiserver.admission.pods import MIRROR, account_of
from k8slite.apiserver.request.call import Call

STRICT = "kubernetes.io/enforce-mountable-secrets"
TRUE = ("1", "t", "T", "true", "True", "TRUE")
CONTAINERS = {
    "initContainers": "init container",
    "containers": "container",
    "ephemeralContainers": "ephemeral container",
}


async def allowed_secrets(call: Call, new: Obj, old: Obj | None) -> None:
    """Restrict which Secrets a pod may reference. Raises ApiError 403.

    Mirror pods may use none. If a service account has the STRICT annotation, its pods may use only
    the Secrets that it lists.
    """
    if old is not None and call.info.subresource != "ephemeralcontainers":
        return
    if MIRROR in (new["metadata"].get("annotations") or {}):
        why = _of_mirror(new)
    else:
        account = await account_of(call, new)
        strict = (account["metadata"].get("annotations") or {}).get(STRICT, "") in TRUE
        spec = new["spec"]
        if old is not None:
            spec = {"ephemeralContainers": spec.get("ephemeralContainers")}
        why = next(_not_listed(spec, account), "") if strict else ""
    if why:
        raise forbidden(call.kind, new["metadata"].get("name", ""), why)


def _of_mirror(pod: Obj) -> str:
    """Return why a mirror pod is rejected for its references, or "" if it is not.

    Static pods cannot use API objects.
    """
    if pod["spec"].get("serviceAccountName"):
        return "a mirror pod may not reference service accounts"
    if any(plural == "secrets" for plural, _ in references_of(pod)):
        return "a mirror pod may not reference secrets"
    return ""


def _not_listed(spec: Obj, account: Obj) -> Iterator[str]:
    listed = _names(account, "secrets")
    because = f"is not allowed because service account {account['metadata']['name']}"
    for volume in spec.get("volumes") or ():
        name = (volume.get("secret") or {}).get("secretName")
        if name and name not in listed:
            yield f'volume with secret.secretName="{name}" {because} does not reference that secret'
    for field, word in CONTAINERS.items():
        for container in spec.get(field) or ():
            for where, name in _in_environment(container):
                if name not in listed:
                    yield (
                        f"{word} {container['name']} with {where} referencing "
                        f'secret.secretName="{name}" {because} does not reference that secret'
                    )
    listed = _names(account, "imagePullSecrets")
    for at, secret in enumerate(spec.get("imagePullSecrets") or ()):
        name = secret.get("name", "")
        if name not in listed:
            yield (
                f'imagePullSecrets[{at}].name="{name}" {because} does not reference that '
                "imagePullSecret"
            )


def _names(account: Obj, field: str) -> Collection[str]:
    return {each.get("name", "") for each in account.get(field) or ()}


def _in_environment(container: Obj) -> Iterator[tuple[str, str]]:
    for variable in container.get("env") or ():
        secret = (variable.get("valueFrom") or {}).get("secretKeyRef")
        if secret:
            yield f"envVar {variable['name']}", secret.get("name", "")
    for source in container.get("envFrom") or ():
        if source.get("secretRef"):
            yield "envFrom", source["secretRef"].get("name", "")
