"""A temporary certificate authority, with certificates as PEM files."""

from __future__ import annotations

import datetime
import ipaddress
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from raftkv.base.host import Tls
from raftkv.base.linux.host import load_tls

PEM = serialization.Encoding.PEM
KUBERNETES_UID = x509.ObjectIdentifier("1.3.6.1.4.1.57683.2")
START = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
END = datetime.datetime(2080, 1, 1, tzinfo=datetime.UTC)


class Authority:
    """Issues certificates that trust each other and no others.

    Every certificate is valid for servers and clients, at the given addresses.
    """

    def __init__(
        self,
        directory: Path,
        name: str = "test",
        addresses: tuple[str, ...] = ("127.0.0.1",),
        names: tuple[str, ...] = ("localhost",),
    ) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.path = directory / "ca.pem"
        self._directory = directory
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = _subject(f"{name} authority")
        self._addresses = x509.SubjectAlternativeName(
            [x509.IPAddress(ipaddress.ip_address(address)) for address in addresses]
            + [x509.DNSName(name) for name in names]
        )
        self._write("ca.pem", self._sign(self._name, self._key, x509.BasicConstraints(True, 0)))

    def _sign(
        self, subject: x509.Name, key: ec.EllipticCurvePrivateKey, use: x509.BasicConstraints
    ) -> bytes:
        serial, of = x509.random_serial_number(), key.public_key()
        authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        return (
            x509.CertificateBuilder(self._name, subject, of, serial, START, END)
            .add_extension(use, critical=True)
            .add_extension(_usage(signs=use.ca), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(of), critical=False)
            .add_extension(authority, critical=False)
            .add_extension(self._addresses, critical=False)
            .sign(self._key, hashes.SHA256())
            .public_bytes(PEM)
        )

    def _write(self, file: str, data: bytes) -> str:
        path = self._directory / file
        path.write_bytes(data)
        return str(path)

    def files(self, user: str, *groups: str, uid: str = "") -> tuple[str, str, str]:
        """Paths of CA, certificate and key. The certificate contains the user and groups."""
        key = ec.generate_private_key(ec.SECP256R1())
        subject = _subject(user, *groups, uid=uid)
        certificate = self._sign(subject, key, x509.BasicConstraints(False, None))
        secret = key.private_bytes(
            PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        file = user.replace(":", "-")
        return (
            str(self.path),
            self._write(f"{file}.pem", certificate),
            self._write(f"{file}.key", secret),
        )

    def tls(self, user: str, *groups: str, uid: str = "", require_client: bool = True) -> Tls:
        ca, certificate, key = self.files(user, *groups, uid=uid)
        return load_tls(ca=ca, certificate=certificate, key=key, require_client=require_client)


def _subject(user: str, *groups: str, uid: str = "") -> x509.Name:
    attributes = [x509.NameAttribute(NameOID.COMMON_NAME, user)]
    attributes += [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
    if uid:
        attributes.append(x509.NameAttribute(KUBERNETES_UID, uid))
    return x509.Name(attributes)


def _usage(*, signs: bool) -> x509.KeyUsage:
    """The key usage extension, which Python's default contexts require since 3.13."""
    return x509.KeyUsage(True, False, True, False, False, signs, signs, False, False)
