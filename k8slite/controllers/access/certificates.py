"""CertificateSigningRequests: approves those of kubelets, signs approved ones, deletes old ones.

Implements the rules of Kubernetes' built-in signers. A request that violates them is marked Failed
and never signed.
"""

from __future__ import annotations

import base64
import datetime
from collections.abc import Awaitable, Callable

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from k8slite.api.kinds import CERTIFICATE_SIGNING_REQUESTS, SUBJECT_ACCESS_REVIEWS
from k8slite.api.meta import Obj, format_time, get_condition, parse_time
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Update, delete
from k8slite.controllers.context import Context, Signing, enqueue_to
from k8slite.controllers.execute import carry_out

CLIENT = "kubernetes.io/kube-apiserver-client"
KUBELET_CLIENT = "kubernetes.io/kube-apiserver-client-kubelet"
KUBELET_SERVING = "kubernetes.io/kubelet-serving"
LEGACY = "kubernetes.io/legacy-unknown"
NODES = "system:nodes"
NODE_PREFIX = "system:node:"
YEAR_SECONDS = 365 * 86400
SHORTEST_SECONDS = 600
BACKDATED_SECONDS = 300
"""Certificates are valid slightly before they are issued, since clocks differ."""
HOUR = 3600.0
DAY = 86400.0
_Reconcile = Callable[[Obj], Awaitable[float | None]]
KEY_USAGES = frozenset(("digital signature", "key encipherment"))


def problem_of(request: Obj) -> str:
    """Return why the signer must not sign the request, or "" if it may (pure)."""
    spec = request["spec"]
    csr = parsed(request)
    if csr is None or not csr.is_signature_valid:
        return "unable to parse csr"
    rules = RULES.get(spec["signerName"])
    return "" if rules is None else rules(csr, frozenset(spec.get("usages") or ()))


def parsed(request: Obj) -> x509.CertificateSigningRequest | None:
    try:
        return x509.load_pem_x509_csr(base64.b64decode(request["spec"]["request"]))
    except (ValueError, UnsupportedAlgorithm):
        return None


def _names(csr: x509.CertificateSigningRequest) -> tuple[str, list[str]]:
    """Return the subject's common name and organizations."""

    def texts(oid: x509.ObjectIdentifier) -> list[str]:
        return [str(attribute.value) for attribute in csr.subject.get_attributes_for_oid(oid)]

    # Of several common names, servers take the last one as the user.
    return "".join(texts(NameOID.COMMON_NAME)[-1:]), texts(NameOID.ORGANIZATION_NAME)


def _alternatives(csr: x509.CertificateSigningRequest) -> x509.SubjectAlternativeName | None:
    try:
        return csr.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return None


def _node_problem(csr: x509.CertificateSigningRequest) -> str:
    common_name, organisations = _names(csr)
    if organisations != [NODES]:
        return "organization does not match: subject organization is not system:nodes"
    if not common_name.startswith(NODE_PREFIX):
        return "subject common name does not begin with system:node:"
    return ""


def _client(csr: x509.CertificateSigningRequest, usages: frozenset[str]) -> str:
    allowed = KEY_USAGES | {"client auth"}
    if "client auth" not in usages or not usages <= allowed:
        return f"invalid usage for client certificate: {', '.join(sorted(usages))}"
    return ""


def _kubelet_client(csr: x509.CertificateSigningRequest, usages: frozenset[str]) -> str:
    if _alternatives(csr) is not None:
        return "subject alternative names are not allowed"
    return _node_problem(csr) or _client(csr, usages)


def _kubelet_serving(csr: x509.CertificateSigningRequest, usages: frozenset[str]) -> str:
    problem = _node_problem(csr)
    alternatives = _alternatives(csr)
    if problem:
        return problem
    if alternatives is None or not any(
        isinstance(each, x509.DNSName | x509.IPAddress) for each in alternatives
    ):
        return "at least one DNS or IP subject alternative name is required"
    if any(not isinstance(each, x509.DNSName | x509.IPAddress) for each in alternatives):
        return "only DNS and IP subject alternative names are allowed"
    if "server auth" not in usages or not usages <= KEY_USAGES | {"server auth"}:
        return f"invalid usage for kubelet serving certificate: {', '.join(sorted(usages))}"
    return ""


def _anything(csr: x509.CertificateSigningRequest, usages: frozenset[str]) -> str:
    return ""


RULES: dict[str, Callable[[x509.CertificateSigningRequest, frozenset[str]], str]] = {
    CLIENT: _client,
    KUBELET_CLIENT: _kubelet_client,
    KUBELET_SERVING: _kubelet_serving,
    LEGACY: _anything,
}
_EXTENDED = {
    "client auth": ExtendedKeyUsageOID.CLIENT_AUTH,
    "server auth": ExtendedKeyUsageOID.SERVER_AUTH,
}


def sign(request: Obj, signing: Signing, now: float, serial: int) -> bytes:
    """Sign a valid request. Returns the certificate as PEM (pure, given the serial number)."""
    csr = parsed(request)
    assert csr is not None
    authority = x509.load_pem_x509_certificate(signing.certificate)
    key = serialization.load_pem_private_key(signing.key, None)
    assert isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey)
    asked = request["spec"].get("expirationSeconds") or YEAR_SECONDS
    end = now + min(max(asked, SHORTEST_SECONDS), YEAR_SECONDS)
    start = datetime.datetime.fromtimestamp(int(now - BACKDATED_SECONDS), datetime.UTC)
    last = min(
        datetime.datetime.fromtimestamp(int(end), datetime.UTC), authority.not_valid_after_utc
    )
    usages = frozenset(request["spec"].get("usages") or ())
    extended = [_EXTENDED[usage] for usage in sorted(usages) if usage in _EXTENDED]
    builder = (
        x509.CertificateBuilder()
        .subject_name(csr.subject)
        .issuer_name(authority.subject)
        .public_key(csr.public_key())
        .serial_number(serial)
        .not_valid_before(start)
        .not_valid_after(last)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_identifier_of(authority, key), critical=False)
    )
    if usages & KEY_USAGES:  # OpenSSL rejects an extension without usages
        builder = builder.add_extension(
            x509.KeyUsage(
                digital_signature="digital signature" in usages,
                key_encipherment="key encipherment" in usages,
                content_commitment=False,
                data_encipherment=False,
                key_agreement=False,
                key_cert_sign=False,
                crl_sign=False,
                encipher_only=False,
                decipher_only=False,
            ),
            critical=True,
        )
    if extended:
        builder = builder.add_extension(x509.ExtendedKeyUsage(extended), critical=False)
    alternatives = _alternatives(csr)
    if alternatives is not None:
        builder = builder.add_extension(alternatives, critical=False)
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def _identifier_of(
    authority: x509.Certificate, key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
) -> x509.AuthorityKeyIdentifier:
    """Return the authority key identifier, as Go adds it. Python clients since 3.13 require it."""
    try:
        own = authority.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
    except x509.ExtensionNotFound:
        return x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())
    return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(own.value)


def plan_signing(request: Obj, signing: Signing, now: float, serial: int) -> list[Action]:
    """Sign an approved request for one of our signers (pure, given the serial number)."""
    status = request.get("status") or {}
    if request["spec"]["signerName"] not in RULES or status.get("certificate"):
        return []
    if not _is(request, "Approved") or _is(request, "Failed") or _is(request, "Denied"):
        return []
    problem = problem_of(request)
    if problem:
        failed = _condition("Failed", "SignerValidationFailure", problem, now)
        status = {**status, "conditions": [*(status.get("conditions") or ()), failed]}
    else:
        certificate = base64.b64encode(sign(request, signing, now, serial)).decode()
        status = {**status, "certificate": certificate}
    return [Update(CERTIFICATE_SIGNING_REQUESTS, {**request, "status": status}, "status")]


def _condition(kind: str, reason: str, message: str, now: float) -> Obj:
    time = format_time(now)
    return {
        "type": kind,
        "status": "True",
        "reason": reason,
        "message": message,
        "lastUpdateTime": time,
        "lastTransitionTime": time,
    }


def _is(request: Obj, kind: str) -> bool:
    condition = get_condition(request, kind)
    return condition is not None and condition.get("status", "True") == "True"


def approvals(request: Obj) -> list[tuple[str, str]]:
    """Return the permissions that the requester needs for automatic approval, as (subresource,
    message).

    Returns [] if automatic approval is not possible (pure).
    """
    if request["spec"]["signerName"] != KUBELET_CLIENT or problem_of(request):
        return []
    if _is(request, "Approved") or _is(request, "Denied"):
        return []
    csr = parsed(request)
    assert csr is not None
    found = []
    if request["spec"].get("username") == _names(csr)[0]:
        text = "Auto approving self kubelet client certificate after SubjectAccessReview."
        found.append(("selfnodeclient", text))
    text = "Auto approving kubelet client certificate after SubjectAccessReview."
    return [*found, ("nodeclient", text)]


def expires_in(request: Obj, now: float) -> float:
    """Return the seconds until a request should be deleted, or 0 if it is due now (pure)."""
    status = request.get("status") or {}
    created = request["metadata"]["creationTimestamp"]
    certificate = status.get("certificate")
    stay = {"Approved": HOUR if certificate else DAY, "Denied": HOUR, "Failed": HOUR}
    ends = [
        parse_time(condition.get("lastUpdateTime") or created) + stay[condition["type"]]
        for condition in status.get("conditions") or ()
        if condition["type"] in stay
    ]
    if certificate:
        ends.append(_end_of(certificate))
    return max(0.0, min(ends, default=parse_time(created) + DAY) - now)


def _end_of(certificate: str) -> float:
    """Return when the certificate expires, or infinity if it is invalid."""
    try:
        read = x509.load_pem_x509_certificate(base64.b64decode(certificate))
    except ValueError:
        return float("inf")
    return read.not_valid_after_utc.timestamp()


async def run_approving_controller(context: Context) -> None:
    """Approve eligible kubelet CertificateSigningRequests until cancelled."""
    recorder = context.recorder("certificate-approver")

    async def reconcile(request: Obj) -> float | None:
        for subresource, message in approvals(request):
            if not await _allowed(context, request, subresource):
                continue
            approved = _condition("Approved", "AutoApproved", message, context.host.now())
            status = dict(request.get("status") or {})
            status["conditions"] = [*(status.get("conditions") or ()), approved]
            new = {**request, "status": status}
            update = Update(CERTIFICATE_SIGNING_REQUESTS, new, "approval")
            await carry_out(context.api, recorder, [update])
            break
        return None

    await _run(context, "csrapproving", reconcile)


async def _allowed(context: Context, request: Obj, subresource: str) -> bool:
    spec = request["spec"]
    review = {
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SubjectAccessReview",
        "metadata": {},
        "spec": {
            "user": spec.get("username", ""),
            "uid": spec.get("uid", ""),
            "groups": spec.get("groups") or [],
            "extra": spec.get("extra") or {},
            "resourceAttributes": {
                "group": "certificates.k8s.io",
                "resource": "certificatesigningrequests",
                "verb": "create",
                "subresource": subresource,
                "version": "*",
            },
        },
    }
    answer = await context.api.create(SUBJECT_ACCESS_REVIEWS, review)
    return bool(answer["status"].get("allowed"))


async def run_signing_controller(context: Context) -> None:
    """Sign approved requests until cancelled. Returns immediately if there is no CA key."""
    signing = context.signing
    if signing is None:
        return
    recorder = context.recorder("certificate-signer")

    async def reconcile(request: Obj) -> float | None:
        serial = context.host.rng.getrandbits(159) | 1
        actions = plan_signing(request, signing, context.host.now(), serial)
        await carry_out(context.api, recorder, actions)
        return None

    await _run(context, "csrsigning", reconcile)


async def run_cleaning_controller(context: Context) -> None:
    """Delete old CertificateSigningRequests until cancelled."""
    recorder = context.recorder("csrcleaner")

    async def reconcile(request: Obj) -> float | None:
        left = expires_in(request, context.host.now())
        if left:
            return left
        await carry_out(context.api, recorder, [delete(CERTIFICATE_SIGNING_REQUESTS, request)])
        return None

    await _run(context, "csrcleaner", reconcile)


async def _run(context: Context, own: str, reconcile: _Reconcile) -> None:
    queue: WorkQueue[str] = WorkQueue()
    requests = context.informer(CERTIFICATE_SIGNING_REQUESTS)

    async def one(where: str) -> float | None:
        request = requests.get(where)
        return None if request is None else await reconcile(request)

    requests.add_handler(enqueue_to(queue))
    await requests.wait_synced()
    await context.run_workers(own, queue, one, object_of=requests.get)
