"""Plugins for CertificateSigningRequests: permissions by signer, and forbidden groups."""

from __future__ import annotations

import base64

from cryptography import x509
from cryptography.x509 import ObjectIdentifier
from cryptography.x509.oid import NameOID

from k8slite.api.meta import Obj
from k8slite.api.status import forbidden
from k8slite.apiserver.auth.authorize import MASTERS
from k8slite.apiserver.auth.rbac import Attributes
from k8slite.apiserver.request.call import Call

CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"
SIGNED_FIELDS = ("certificate", "conditions")


async def may_approve(call: Call, new: Obj, old: Obj | None) -> None:
    """Require the permission `approve` for the signer. Raises ApiError 403."""
    if old is not None and call.info.subresource == "approval":
        await _require(call, "approve", old)


async def may_sign(call: Call, new: Obj, old: Obj | None) -> None:
    """Require the permission `sign` for the signer, to set a certificate. Raises ApiError 403."""
    if old is not None and call.info.subresource == "status" and _signed(new) != _signed(old):
        await _require(call, "sign", old)


async def no_master(call: Call, new: Obj, old: Obj | None) -> None:
    """Refuse client certificates for the group system:masters. Raises ApiError 403."""
    if old is not None or new["spec"].get("signerName") != CLIENT_SIGNER:
        return
    if MASTERS in names_in(new, NameOID.ORGANIZATION_NAME):
        why = f"use of {CLIENT_SIGNER} signer with {MASTERS} group is not allowed"
        raise forbidden(call.kind, new["metadata"].get("name", ""), why)


async def _require(call: Call, verb: str, request: Obj) -> None:
    """Require a permission for this signer, or for all of its domain. Raises ApiError 403."""
    signer = request["spec"].get("signerName", "")
    for name in (signer, f"{signer.partition('/')[0]}/*"):
        asked = Attributes(verb, "certificates.k8s.io", "signers", name=name)
        if await call.may(asked):
            return
    why = f'user not permitted to {verb} requests with signerName "{signer}"'
    raise forbidden(call.kind, request["metadata"]["name"], why)


def _signed(request: Obj) -> list[object]:
    status = request.get("status") or {}
    return [status.get(field) or None for field in SIGNED_FIELDS]


def names_in(request: Obj, kind: ObjectIdentifier) -> list[str]:
    """Return the names of this type in the subject of a (valid) CertificateSigningRequest."""
    asked = x509.load_pem_x509_csr(base64.b64decode(request["spec"]["request"]))
    return [str(name.value) for name in asked.subject.get_attributes_for_oid(kind)]
