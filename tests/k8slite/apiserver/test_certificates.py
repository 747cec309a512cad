"""Certificate signing requests: approving and issuing are separate permissions."""

from __future__ import annotations

import base64

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from k8slite.api.meta import Obj
from tests.k8slite.apiserver.support import Session

REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"


def request(name: str, signer: str = "a.b/c", *groups: str) -> Obj:
    said = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "a"), *said])
    key = ec.generate_private_key(ec.SECP256R1())
    signed = (
        x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    )
    pem = base64.b64encode(signed.public_bytes(serialization.Encoding.PEM)).decode()
    usages = ["client auth"]
    if signer.endswith("serving"):
        usages = ["digital signature", "server auth"]
    spec = {"request": pem, "signerName": signer, "usages": usages}
    return {"metadata": {"name": name}, "spec": spec}


async def test_who_decides_does_not_issue(session: Session) -> None:
    status, made = await session.call("POST", REQUESTS, request("a"))
    assert status == 201, made
    approved = {"type": "Approved", "status": "True", "reason": "Fine"}
    made["status"] = {"conditions": [approved], "certificate": "YQ=="}
    status, decided = await session.call("PUT", f"{REQUESTS}/a/approval", made)
    assert status == 200, decided
    (condition,) = decided["status"]["conditions"]
    assert condition.keys() == {*approved, "lastUpdateTime", "lastTransitionTime"}
    assert "certificate" not in decided["status"]

    failed = {"type": "Failed", "status": "True"}
    decided["status"]["conditions"] = [{**condition, "reason": "Changed"}, failed]
    status, signed = await session.call("PUT", f"{REQUESTS}/a/status", decided)
    assert status == 200, signed
    assert signed["status"]["conditions"][0] == condition
    assert signed["status"]["conditions"][1].keys() > failed.keys()

    signed["status"]["conditions"] = []
    status, refused = await session.call("PUT", f"{REQUESTS}/a/status", signed)
    assert status == 422
    assert 'updates may not remove a condition of type "Approved"' in refused["message"]


def rule(group: str, resource: str, verb: str, *names: str) -> Obj:
    return {
        "apiGroups": [group],
        "resources": [resource],
        "verbs": [verb],
        "resourceNames": [*names],
    }


async def test_signers_are_rights_of_their_own(session: Session) -> None:
    """Writing an approval or a certificate also requires permission for the signer."""
    group, roles = "certificates.k8s.io", "/apis/rbac.authorization.k8s.io/v1"
    status, made = await session.call("POST", REQUESTS, request("a"))
    assert status == 201, made
    approval, issued = f"{REQUESTS}/a/approval", f"{REQUESTS}/a/status"
    parts = ("certificatesigningrequests/approval", "certificatesigningrequests/status")
    role = {"metadata": {"name": "r"}, "rules": [rule(group, part, "update") for part in parts]}
    assert (await session.call("POST", f"{roles}/clusterroles", role))[0] == 201
    user = {"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": "alice"}
    bound = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "r"}
    binding = {"metadata": {"name": "b"}, "roleRef": bound, "subjects": [user]}
    assert (await session.call("POST", f"{roles}/clusterrolebindings", binding))[0] == 201
    approved = {"type": "Approved", "status": "True"}
    for path, changed, verb, signer in (
        (approval, {"conditions": [approved]}, "approve", "a.b/c"),
        (issued, {"conditions": [approved, {"type": "Failed", "status": "True"}]}, "sign", "a.b/*"),
    ):
        body = {**made, "status": changed}
        status, refused = await session.call("PUT", path, body, token="alice-token")
        assert status == 403
        assert f'not permitted to {verb} requests with signerName "a.b/c"' in refused["message"]
        role["rules"].append(rule(group, "signers", verb, signer))
        assert (await session.call("PUT", f"{roles}/clusterroles/r", role))[0] == 200
        status, made = await session.call("PUT", path, body, token="alice-token")
        assert status == 200, made


async def test_nobody_becomes_a_master_by_certificate(session: Session) -> None:
    for groups, status in ((("devs",), 201), (("devs", "system:masters"), 403)):
        body = request(f"a-{len(groups)}", "kubernetes.io/kube-apiserver-client", *groups)
        assert (await session.call("POST", REQUESTS, body))[0] == status
