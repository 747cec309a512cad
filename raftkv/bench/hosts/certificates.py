"""Creates the TLS certificates of one benchmark cluster."""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Iterable
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

VALIDITY: Final = datetime.timedelta(days=7)
"""It also reaches into the past, since the clock of a host may be behind."""
SIGNS_CERTIFICATES: Final = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=False,
    encipher_only=False,
    decipher_only=False,
)


def issue(addresses: Iterable[str]) -> dict[str, str]:
    """Create a CA and one certificate for all members and the load, as PEM: ca, cert and key.

    The CA's private key is discarded, so nobody can issue another certificate for the cluster.
    """
    ca_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    now = datetime.datetime.now(datetime.UTC)

    def builder(name: str, public: ec.EllipticCurvePublicKey) -> x509.CertificateBuilder:
        authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key())
        return (
            x509.CertificateBuilder()
            .issuer_name(x509.Name.from_rfc4514_string("CN=raftkv-bench-ca"))
            .subject_name(x509.Name.from_rfc4514_string(f"CN={name}"))
            .public_key(public)
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - VALIDITY)
            .not_valid_after(now + VALIDITY)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(public), critical=False)
            .add_extension(authority, critical=False)
        )

    ca = (
        builder("raftkv-bench-ca", ca_key.public_key())
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(SIGNS_CERTIFICATES, critical=True)
    )
    names = x509.SubjectAlternativeName(x509.IPAddress(ipaddress.ip_address(a)) for a in addresses)
    leaf = builder("raftkv-bench", key.public_key()).add_extension(names, critical=False)
    return {
        "ca": ca.sign(ca_key, SHA256()).public_bytes(Encoding.PEM).decode(),
        "cert": leaf.sign(ca_key, SHA256()).public_bytes(Encoding.PEM).decode(),
        "key": key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode(),
    }
