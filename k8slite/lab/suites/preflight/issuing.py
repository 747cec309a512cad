"""Issues the X.509 certificate that the spec of a cert-manager Certificate describes."""

from __future__ import annotations

import datetime
import ipaddress
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import NameOID

from k8slite.api.meta import Obj

Key = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey

CURVES: Final = {256: ec.SECP256R1(), 384: ec.SECP384R1(), 521: ec.SECP521R1()}
RSA_SIZES: Final = (2048, 3072, 4096, 8192)
LIFETIME: Final = datetime.timedelta(days=3650)
"""Nothing renews the certificate, and a saved scenario must go on working."""
BACKDATING: Final = datetime.timedelta(days=1)


class Issued(NamedTuple):
    key: Key
    chain: tuple[x509.Certificate, ...]
    """The certificate, followed by its issuers up to the self-signed one."""


def issue(spec: Obj, name: str, authority: Issued | None) -> Issued:
    """Sign a new key with the authority's, or else with itself. Raises ValueError and TypeError."""
    key = _new_key(spec.get("privateKey") or {})
    signer = authority.key if authority else key
    subject = _subject_of(spec, name)
    now = datetime.datetime.now(datetime.UTC)
    is_ca = bool(spec.get("isCA"))
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(authority.chain[0].subject if authority else subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - BACKDATING)
        .not_valid_after(now + LIFETIME)
        .add_extension(x509.BasicConstraints(is_ca, None), critical=True)
        .add_extension(_key_usage(is_ca), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )
    identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    builder = builder.add_extension(identifier, critical=False)
    if names := _alternative_names(spec):
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    digest = None if isinstance(signer, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    return Issued(key, (builder.sign(signer, digest), *(authority.chain if authority else ())))


def files_of(issued: Issued, spec: Obj) -> dict[str, bytes]:
    """Return the keys of the Secret, as cert-manager writes them."""
    pem = serialization.Encoding.PEM
    is_pkcs8 = (spec.get("privateKey") or {}).get("encoding") == "PKCS8"
    form = serialization.PrivateFormat.TraditionalOpenSSL
    if is_pkcs8 or isinstance(issued.key, ed25519.Ed25519PrivateKey):
        form = serialization.PrivateFormat.PKCS8
    return {
        "ca.crt": issued.chain[-1].public_bytes(pem),
        "tls.crt": b"".join(found.public_bytes(pem) for found in issued.chain[:-1] or issued.chain),
        "tls.key": issued.key.private_bytes(pem, form, serialization.NoEncryption()),
    }


def _new_key(wanted: Obj) -> Key:
    algorithm = wanted.get("algorithm") or "RSA"
    size = wanted.get("size")
    if algorithm == "RSA" and size in (None, *RSA_SIZES):
        return rsa.generate_private_key(65537, size or 2048)
    if algorithm == "ECDSA" and size in (None, *CURVES):
        return ec.generate_private_key(CURVES[size or 256])
    if algorithm == "Ed25519":
        return ed25519.Ed25519PrivateKey.generate()
    raise ValueError(f"privateKey has an unknown algorithm or size ({algorithm}, {size})")


def _subject_of(spec: Obj, name: str) -> x509.Name:
    organizations = _texts(spec.get("subject") or {}, "organizations")
    parts = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, text) for text in organizations]
    # Java refuses a certificate whose issuer has an empty name.
    parts.append(x509.NameAttribute(NameOID.COMMON_NAME, spec.get("commonName") or name[:64]))
    return x509.Name(parts)


def _alternative_names(spec: Obj) -> list[x509.GeneralName]:
    return [
        *map(x509.DNSName, _texts(spec, "dnsNames")),
        *(x509.IPAddress(ipaddress.ip_address(text)) for text in _texts(spec, "ipAddresses")),
        *map(x509.UniformResourceIdentifier, _texts(spec, "uris")),
        *map(x509.RFC822Name, _texts(spec, "emailAddresses")),
    ]


def _texts(spec: Obj, field: str) -> list[str]:
    values = spec.get(field) or []
    if not (isinstance(values, list) and all(isinstance(value, str) for value in values)):
        raise ValueError(f"{field} must be a list of strings")
    return values


def _key_usage(is_ca: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_encipherment=True,
        key_cert_sign=is_ca,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
