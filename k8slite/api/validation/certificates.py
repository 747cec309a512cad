"""Validates CertificateSigningRequests: the request, approval conditions, and certificates."""

from __future__ import annotations

import base64
import binascii
import re

from k8slite.api.encoding.internal_types import difference
from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    quote,
    required,
    too_long,
)
from k8slite.api.validation.common import Errors, check_all, one_of, unique, with_repeats
from k8slite.api.values import names

_USAGES = tuple(
    sorted(
        (
            "signing",
            "digital signature",
            "content commitment",
            "key encipherment",
            "key agreement",
            "data encipherment",
            "cert sign",
            "crl sign",
            "encipher only",
            "decipher only",
            "any",
            "server auth",
            "client auth",
            "code signing",
            "email protection",
            "s/mime",
            "ipsec end system",
            "ipsec tunnel",
            "ipsec user",
            "timestamping",
            "ocsp signing",
            "microsoft sgc",
            "netscape sgc",
        )
    )
)
_LEGACY = "kubernetes.io/legacy-unknown"
_DECISIONS = ("Approved", "Denied")
_FINAL = (*_DECISIONS, "Failed")
_SECONDS_MIN = 600


def validate_certificate_request(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    problem = _request_problem(spec.get("request") or "")
    if problem:
        errors.append(invalid_value("spec.request", spec.get("request") or None, problem))
    usages = spec.get("usages") or []
    if not usages:
        errors.append(required("spec.usages"))
    for i, usage in enumerate(usages):
        one_of(usage, _USAGES, f"spec.usages[{i}]", errors)
    for i, usage, again in with_repeats(usages):
        if again:
            errors.append(duplicate(f"spec.usages[{i}]", usage))
    signer = spec.get("signerName", "")
    if signer == _LEGACY:
        detail = "the legacy signerName is not allowed via this API version"
        errors.append(invalid_value("spec.signerName", signer, detail))
    else:
        signer_name(signer, "spec.signerName", errors)
    seconds = spec.get("expirationSeconds")
    if seconds is not None and seconds < _SECONDS_MIN:
        detail = "may not specify a duration less than 600 seconds (10 minutes)"
        errors.append(invalid_value("spec.expirationSeconds", seconds, detail))
    status = o.get("status") or {}
    _conditions(status.get("conditions") or [], errors)
    problem = _certificate_problem(status.get("certificate") or "")
    if problem:
        errors.append(invalid_value("status.certificate", "<certificate data>", problem))
    return errors


def signer_name(name: str, path: str, errors: Errors) -> None:
    """Validate a signer name of the form `domain/path`.

    The domain must contain a dot, and the path can have several segments.
    """
    if not name:
        errors.append(required(path))
        return
    domain, *parts = name.split("/")
    if len(parts) != 1:
        detail = "must be a fully qualified domain and path of the form 'example.com/signer-name'"
        errors.append(invalid_value(path, name, detail))
        return
    _labels(domain, names.check_dns_label, path, errors)
    if "." not in domain:
        detail = "should be a domain with at least two segments separated by dots"
        errors.append(invalid_value(path, domain, detail))
    _labels(parts[0], names.check_dns_subdomain, path, errors)
    if len(name) > _SIGNER_MAX:
        errors.append(too_long(path, _SIGNER_MAX))


_SIGNER_MAX = 571
"""The length of a domain, a namespace and a name."""


def _labels(text: str, check: names.Check, path: str, errors: Errors) -> None:
    """Report all errors of the first invalid label."""
    for label in text.split("."):
        problems = check(label)
        if problems:
            details = [f"validating label {quote(label)}: {problem}" for problem in problems]
            check_all(details, path, text, errors)
            return


def _decoded(text: str) -> bytes:
    try:
        return base64.b64decode(text)
    except binascii.Error:
        return b""


def _request_problem(text: str) -> str:
    from cryptography import x509
    from cryptography.exceptions import UnsupportedAlgorithm

    pem = _decoded(text)
    if b"-----BEGIN CERTIFICATE REQUEST-----" not in pem:
        return "PEM block type must be CERTIFICATE REQUEST"
    try:
        request = x509.load_pem_x509_csr(pem)
        if not request.is_signature_valid:
            return "x509: signature verification failed"
    except (ValueError, UnsupportedAlgorithm):
        return "asn1: structure error: malformed certificate request"
    return ""


_BLOCK = re.compile(rb"-----BEGIN ([^-]+)-----.*?-----END \1-----", re.DOTALL)


def _certificate_problem(text: str) -> str:
    from cryptography import x509

    if not text:
        return ""
    blocks = list(_BLOCK.finditer(_decoded(text)))
    if not blocks:
        return "must contain at least one CERTIFICATE PEM block"
    for block in blocks:
        if block[1] != b"CERTIFICATE":
            found = block[1].decode(errors="replace")
            return f'only CERTIFICATE PEM blocks are allowed, found "{found}"'
        if b":" in block[0]:
            return "no PEM block headers are permitted"
        try:
            x509.load_pem_x509_certificate(block[0])
        except ValueError:
            return "x509: malformed certificate"
    return ""


def _conditions(conditions: list[Obj], errors: Errors) -> None:
    seen: set[str] = set()
    for i, condition in enumerate(conditions):
        at = f"status.conditions[{i}]"
        type_ = condition.get("type", "")
        if not type_:
            errors.append(required(f"{at}.type"))
        status = condition.get("status", "")
        known = ("True",) if type_ in _FINAL else ("False", "True", "Unknown")
        if not status:
            errors.append(required(f"{at}.status"))
        elif status not in known:
            errors.append(not_supported(f"{at}.status", status, known))
        if type_ in _DECISIONS and {*_DECISIONS} - {type_} <= seen:
            detail = "Approved and Denied conditions are mutually exclusive"
            errors.append(invalid_value("status.conditions", type_, detail))
        unique(type_, seen, f"{at}.type", errors)


def validate_certificate_request_update(new: Obj, old: Obj) -> list[FieldError]:
    """Validate an update of the main resource, which can neither approve nor issue a request."""
    return _update(new, old, "")


def validate_certificate_approval(new: Obj, old: Obj) -> list[FieldError]:
    return _update(new, old, "approval")


def validate_certificate_status(new: Obj, old: Obj) -> list[FieldError]:
    return _update(new, old, "status")


def _update(new: Obj, old: Obj, part: str) -> list[FieldError]:
    errors = validate_certificate_request(new)
    now = new.get("status") or {}
    was = old.get("status") or {}
    for type_ in _FINAL:
        if len(_of_type(now, type_)) < len(_of_type(was, type_)):
            detail = f'updates may not remove a condition of type "{type_}"'
            errors.append(forbidden_field("status.conditions", detail))
    for type_ in () if part == "approval" else _DECISIONS:
        mine = _of_type(now, type_)
        theirs = _of_type(was, type_)
        if len(mine) > len(theirs):
            detail = f'updates may not add a condition of type "{type_}"'
            errors.append(forbidden_field("status.conditions", detail))
        elif len(mine) == len(theirs) and mine != theirs:
            changed = difference("[]CertificateCondition", theirs, mine)
            detail = f'updates may not modify a condition of type "{type_}"\n{changed}'
            errors.append(forbidden_field("status.conditions", detail))
    if now.get("certificate") != was.get("certificate"):
        if part != "status":
            detail = "updates may not set certificate content"
            errors.append(forbidden_field("status.certificate", detail))
        elif was.get("certificate"):
            detail = "updates may not modify existing certificate content"
            errors.append(forbidden_field("status.certificate", detail))
    return errors


def _of_type(status: Obj, type_: str) -> list[Obj]:
    return [c for c in status.get("conditions") or () if c.get("type") == type_]
