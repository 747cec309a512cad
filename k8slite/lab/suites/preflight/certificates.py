"""Stands in for cert-manager where the manifests ask it only for self-signed certificates."""

from __future__ import annotations

import base64
import copy
import json
import shlex
from collections.abc import Iterator, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.lab.objects.templates import of_kind
from k8slite.lab.suites.preflight.custom_kinds import group_of
from k8slite.lab.suites.preflight.findings import Manifest, Obstacle, Supply, title_of

if TYPE_CHECKING:
    from k8slite.lab.suites.preflight.issuing import Issued

GROUP: Final = "cert-manager.io"
FROM_CERTIFICATE: Final = f"{GROUP}/inject-ca-from"
FROM_SECRET: Final = f"{GROUP}/inject-ca-from-secret"
CLUSTER_RESOURCE_NAMESPACE: Final = "cert-manager"
"""Where a ClusterIssuer finds its Secrets by default."""
WEBHOOKS: Final = ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration")
UNSUPPORTED: Final = ("keystores", "additionalOutputFormats", "literalSubject")


class Certificates:
    """What cert-manager would make of its `unserved` objects, beside the `present` ones."""

    def __init__(self, unserved: Sequence[Manifest], present: Sequence[Obj]) -> None:
        own = [manifest for manifest in unserved if group_of(manifest.obj) == GROUP]
        self.secrets: list[Supply] = []
        self.obstacles: list[Obstacle] = []
        self.warnings: list[str] = []
        self._issuers = {_issuer_key(m.obj, m.obj["kind"], meta.name(m.obj)): m.obj for m in own}
        self._issued: dict[str, Issued] = {}
        """By the key of its Secret."""
        self._bundles: dict[tuple[str, str], str] = {}
        """By the name and the value of the annotation that asks for it."""
        taken = set(map(meta.key, of_kind(present, "Secret")))
        wanted = {_secret_key(m.obj): m for m in own if m.obj["kind"] == "Certificate"}
        pending = [m for key, m in wanted.items() if key and key not in taken]
        # A CA issuer can sign only once its own certificate has been issued.
        while ready := [manifest for manifest in pending if self._can_issue(manifest.obj)]:
            for manifest in ready:
                pending.remove(manifest)
                self._issue(manifest)

    def injections(self, manifests: Sequence[Manifest]) -> Iterator[Supply]:
        """Yield a copy with the CA bundle of each object that is annotated for cert-manager."""
        for manifest in manifests:
            annotations = meta.annotations(manifest.obj)
            asked = ((name, str(annotations.get(name))) for name in (FROM_CERTIFICATE, FROM_SECRET))
            if not (source := next((pair for pair in asked if pair in self._bundles), None)):
                continue
            obj = copy.deepcopy(manifest.written)
            if configs := _client_configs(obj):
                for config in configs:
                    config["caBundle"] = self._bundles[source]
                name = title_of(manifest.obj)
                yield Supply("caBundle", f"of {name}", f"from {source[1]}", obj, manifest)

    def _issuer_of(self, certificate: Obj) -> Obj:
        """Return the spec of a Certificate's issuer, or {} if the manifests lack it."""
        ref = _mapping(certificate, "spec", "issuerRef")
        key = _issuer_key(certificate, str(ref.get("kind") or "Issuer"), str(ref.get("name")))
        is_builtin = (ref.get("group") or GROUP) == GROUP
        return _mapping(self._issuers.get(key), "spec") if is_builtin else {}

    def _authority_of(self, certificate: Obj) -> Issued | None:
        is_shared = _mapping(certificate, "spec", "issuerRef").get("kind") == "ClusterIssuer"
        namespace = CLUSTER_RESOURCE_NAMESPACE if is_shared else meta.namespace(certificate)
        name = _mapping(self._issuer_of(certificate), "ca").get("secretName")
        return self._issued.get(f"{namespace}/{name}")

    def _can_issue(self, certificate: Obj) -> bool:
        return "selfSigned" in self._issuer_of(certificate) or bool(self._authority_of(certificate))

    def _issue(self, manifest: Manifest) -> None:
        from k8slite.lab.suites.preflight.issuing import files_of  # slow to import

        certificate = manifest.obj
        spec = certificate["spec"]
        try:
            authority = self._authority_of(certificate)
            issued = _issue_once(meta.key(certificate), json.dumps(spec), authority)
        except (ValueError, TypeError, AttributeError) as error:
            problem = f"{title_of(certificate)} cannot be issued: {error}"
            self.obstacles.append(Obstacle(manifest.place, problem, "correct its spec"))
            return
        data = {
            name: base64.b64encode(pem).decode() for name, pem in files_of(issued, spec).items()
        }
        self._issued[_secret_key(certificate)] = issued
        self._bundles[FROM_CERTIFICATE, meta.key(certificate)] = data["ca.crt"]
        self._bundles[FROM_SECRET, _secret_key(certificate)] = data["ca.crt"]
        place = {"name": spec["secretName"], "namespace": meta.namespace(certificate)}
        metadata = {**_mapping(spec, "secretTemplate"), **place}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata}
        secret |= {"type": "kubernetes.io/tls", "data": data}
        detail = f"self-signed for the Certificate {meta.name(certificate)}, without cert-manager"
        self.secrets.append(Supply.of(secret, detail))
        if ignored := ", ".join(field for field in UNSUPPORTED if spec.get(field)):
            self.warnings.append(f"{title_of(certificate)} needs cert-manager for its {ignored}")


def remedy_for(certificate: Obj, secret: str) -> str:
    """Say how to provide the Secret of a Certificate that we cannot issue."""
    namespace, name = meta.split_key(secret)
    words = ["kubectl", "create", "secret", "tls", name, "-n", namespace]
    command = shlex.join([*words, "--cert=tls.crt", "--key=tls.key"])
    issuer = _mapping(certificate, "spec", "issuerRef").get("name")
    return (
        f"define its issuer {issuer} with `selfSigned: {{}}` in a further -f, and k8slite issues "
        f"it; or install cert-manager with --setup; or add --setup {shlex.quote(command)}"
    )


@cache
def _issue_once(key: str, spec: str, authority: Issued | None) -> Issued:
    """Each cluster of a suite checks the manifests again, and they all share the findings."""
    from k8slite.lab.suites.preflight.issuing import issue

    return issue(json.loads(spec), meta.split_key(key)[1], authority)


def _issuer_key(user: Obj, kind: str, name: str) -> tuple[str, str, str]:
    return kind, "" if kind == "ClusterIssuer" else meta.namespace(user), name


def _secret_key(certificate: Obj) -> str:
    name = _mapping(certificate, "spec").get("secretName")
    return f"{meta.namespace(certificate)}/{name}" if name and isinstance(name, str) else ""


def _client_configs(obj: Obj) -> list[Obj]:
    """Return the parts of an object that have a `caBundle` field."""
    if obj["kind"] in WEBHOOKS:
        configs = [_mapping(webhook, "clientConfig") for webhook in obj.get("webhooks") or ()]
    elif obj["kind"] == "APIService":
        configs = [_mapping(obj, "spec")]
    else:
        configs = [_mapping(obj, "spec", "conversion", "webhook", "clientConfig")]
    return list(filter(None, configs))


def _mapping(value: Any, *path: str) -> Obj:
    """Return the mapping at a path of an object that nothing has validated, or else {}."""
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value if isinstance(value, dict) else {}
