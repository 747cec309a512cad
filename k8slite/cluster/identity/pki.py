"""Creates certificate authorities and certificates as PEM files in the cluster's `pki/`.

There are separate CAs for the cluster and for the store, so clients of API servers cannot connect
to the store. Keys are ECDSA P-256, which take under a millisecond to create. Existing files are
kept, so certificates stay the same when a cluster is restarted.
"""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

import attrs
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from k8slite.cluster.settings.ports import ETCD_HOST
from k8slite.cluster.settings.spec import ClusterSpec
from raftkv.base.atomic_files import write_file

YEARS: Final = 10
VALID_FROM: Final = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
"""The start of every certificate, so that a clock that is set back invalidates none."""
RENEWED: Final = datetime.timedelta(days=90)
"""Certificates that expire within this time are renewed at the next start."""
CLUSTER_CA: Final = "ca"
STORE_CA: Final = "store-ca"
FRONT_PROXY_CA: Final = "front-proxy-ca"
TITLES: Final = {
    CLUSTER_CA: "k8slite",
    STORE_CA: "k8slite-store",
    FRONT_PROXY_CA: "k8slite-front-proxy",
}
FRONT_PROXY: Final = "front-proxy-client"
SERVICE_ACCOUNTS: Final = "service-accounts"
MASTERS: Final = "system:masters"
NODES: Final = "system:nodes"
KUBELET_CLIENT: Final = "kube-apiserver-kubelet-client"


class Identity(NamedTuple):
    """The specification of a certificate to create.

    `file` is the base name of its files. `user` and `groups` become the common name and
    organisations, which API servers use for authentication. `names` lists the DNS names and
    addresses that it can serve.
    """

    authority: str
    file: str
    user: str
    groups: tuple[str, ...] = ()
    names: tuple[str, ...] = ()


admin: Final = Identity(CLUSTER_CA, "admin", "kubernetes-admin", (MASTERS,))


def identities(
    spec: ClusterSpec, addresses: Sequence[str], nodes: Sequence[str], planes: Sequence[str] = ()
) -> list[Identity]:
    """List a cluster's certificates, given the addresses of its API servers and nodes.

    `planes` are the control planes' own addresses, if they have any. An empty address in `nodes`
    skips that number.
    """
    served = (
        "localhost",
        "kubernetes",
        "kubernetes.default",
        "kubernetes.default.svc",
        "kubernetes.default.svc.cluster.local",
        *addresses,
        *planes,
        *filter(None, spec.cert_sans.split(",")),
    )
    found = [
        admin,
        Identity(CLUSTER_CA, "apiserver", "kube-apiserver", (), served),
        Identity(CLUSTER_CA, "apiserver-kubelet-client", KUBELET_CLIENT, (MASTERS,)),
        Identity(CLUSTER_CA, "scheduler", "system:kube-scheduler", (), tuple(planes)),
        Identity(
            CLUSTER_CA, "controller-manager", "system:kube-controller-manager", (), tuple(planes)
        ),
        Identity(CLUSTER_CA, "proxy", "system:kube-proxy", ("system:node-proxier",)),
        Identity(STORE_CA, "store-client", "apiserver"),
        Identity(FRONT_PROXY_CA, FRONT_PROXY, FRONT_PROXY),
    ]
    for number in spec.member_numbers:
        name = f"raftkv-{number}"
        found.append(Identity(STORE_CA, name, name, (), ("localhost", "127.0.0.1", ETCD_HOST)))
    for number, address in enumerate(nodes, 1):
        if not address:
            continue
        file = f"node-{number}"
        node = spec.node_name(number)
        found.append(Identity(CLUSTER_CA, file, f"system:node:{node}", (NODES,), (node, address)))
    return found


def pem_of(directory: Path, file: str) -> tuple[str, str]:
    """The paths of certificate and key."""
    return str(directory / f"{file}.crt"), str(directory / f"{file}.key")


def make_pki(directory: Path, wanted: Sequence[Identity]) -> None:
    """Create certificates that are missing, invalid, about to expire, or lack an address.

    Raises OSError, or ValueError with a message for the user if a CA is damaged. Only the user can
    decide to replace it, as that invalidates everything it has signed.
    """
    authorities: dict[str, Authority] = {}
    for identity in wanted:
        if identity.authority not in authorities:
            title = TITLES[identity.authority]
            authorities[identity.authority] = Authority.load_or_make(
                directory, identity.authority, title
            )
        authority = authorities[identity.authority]
        if not _is_good(directory, identity, authority):
            authority.issue(directory, identity)
        _label_key_file(directory / f"{identity.file}.key")


def labelled_key(pem: bytes) -> bytes:
    """Return an EC private key in the encoding of `_private`, and anything else unchanged."""
    if not pem.startswith(b"-----BEGIN PRIVATE KEY-----"):
        return pem
    try:
        key = serialization.load_pem_private_key(pem, None)
    except (ValueError, UnsupportedAlgorithm):
        return pem
    return _private(key) if isinstance(key, ec.EllipticCurvePrivateKey) else pem


def _label_key_file(path: Path) -> None:
    """Convert a key that 1.7 or earlier wrote. The key is the same, so its copies stay valid."""
    stored = path.read_bytes()
    if (labelled := labelled_key(stored)) != stored:
        write_file(path, labelled, 0o600)


def make_service_account_key(directory: Path) -> None:
    """Create the key that signs service account tokens. Raises OSError, ValueError."""
    path = directory / f"{SERVICE_ACCOUNTS}.key"
    if path.exists():
        _load_key(path)
    else:
        write_file(path, _private(ec.generate_private_key(ec.SECP256R1())), 0o600)


def _is_good(directory: Path, identity: Identity, authority: Authority) -> bool:
    """Whether the identity's files can be used as they are."""
    certificate, key = (Path(path) for path in pem_of(directory, identity.file))
    try:
        loaded = x509.load_pem_x509_certificate(certificate.read_bytes())
        loaded.verify_directly_issued_by(authority.certificate)
        served = loaded.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        served = None
    except (FileNotFoundError, ValueError, TypeError, InvalidSignature):
        return False
    if identity.names and (served is None or not set(_alternatives(identity.names)) <= set(served)):
        return False
    try:
        private = _load_key(key)
    except (FileNotFoundError, ValueError):
        return False
    return private.public_key() == loaded.public_key() and _is_current(loaded)


def _is_current(certificate: x509.Certificate) -> bool:
    """Whether it is valid now, and not about to expire."""
    now = datetime.datetime.now(datetime.UTC)
    return certificate.not_valid_before_utc <= now < certificate.not_valid_after_utc - RENEWED


def _load_key(path: Path) -> ec.EllipticCurvePrivateKey:
    """Read a private key. Raises OSError, or ValueError with a message for the user."""
    try:
        loaded = serialization.load_pem_private_key(path.read_bytes(), None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        loaded = None
    if not isinstance(loaded, ec.EllipticCurvePrivateKey):
        raise ValueError(f"{path} is damaged: put it back, or delete it to have a new one made")
    return loaded


def _alternatives(names: Sequence[str]) -> list[x509.GeneralName]:
    found: list[x509.GeneralName] = []
    for name in names:
        try:
            found.append(x509.IPAddress(ipaddress.ip_address(name)))
        except ValueError:
            found.append(x509.DNSName(name))
    return found


def _private(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Encode as "EC PRIVATE KEY" (SEC 1), because fabric8 takes any PKCS #8 key for an RSA key."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )


@attrs.frozen
class Authority:
    """A CA with its key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    @classmethod
    def load_or_make(cls, directory: Path, name: str, title: str) -> Authority:
        """Load the CA, or create it if it has no files. Raises OSError, ValueError.

        One that is not valid at this time gets new dates. It keeps its key and name, so all that it
        has signed stays valid.
        """
        certificate, key = (Path(path) for path in pem_of(directory, name))
        if certificate.exists() or key.exists():
            try:
                loaded = cls(
                    x509.load_pem_x509_certificate(certificate.read_bytes()), _load_key(key)
                )
                if loaded.key.public_key() == loaded.certificate.public_key():
                    return loaded._current(certificate)
            except (FileNotFoundError, ValueError, UnsupportedAlgorithm):
                pass
            raise ValueError(
                f"the certificate authority in {certificate} and {key.name} is damaged: put both "
                f"files back, or delete {directory} to have all certificates created again; "
                "kubeconfigs must then be fetched again"
            )
        made = cls.make(title)
        write_file(key, _private(made.key), 0o600)
        write_file(certificate, _public(made.certificate), 0o644)
        return made

    def _current(self, path: Path) -> Authority:
        if _is_current(self.certificate):
            return self
        renewed = self._self_signed(self.certificate.subject, self.key)
        write_file(path, _public(renewed.certificate), 0o644)
        return renewed

    @classmethod
    def make(cls, title: str) -> Authority:
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, title)])
        return cls._self_signed(subject, ec.generate_private_key(ec.SECP256R1()))

    @classmethod
    def _self_signed(cls, subject: x509.Name, key: ec.EllipticCurvePrivateKey) -> Authority:
        usage = _usage(key_cert_sign=True, crl_sign=True, digital_signature=True)
        certificate = (
            _builder(subject, subject, key)
            .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
            .add_extension(usage, critical=True)
            .add_extension(
                x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False
            )
            .sign(key, hashes.SHA256())
        )
        return cls(certificate, key)

    def issue(self, directory: Path, identity: Identity) -> None:
        """Create a key and certificate for clients and, with `names`, servers. Raises OSError."""
        key = ec.generate_private_key(ec.SECP256R1())
        attributes = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, g) for g in identity.groups]
        attributes.append(x509.NameAttribute(NameOID.COMMON_NAME, identity.user))
        purposes = [ExtendedKeyUsageOID.CLIENT_AUTH]
        if identity.names:
            purposes.append(ExtendedKeyUsageOID.SERVER_AUTH)
        issuer = self.certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
        builder = (
            _builder(x509.Name(attributes), self.certificate.subject, key)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_usage(digital_signature=True, key_encipherment=True), critical=True)
            .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(issuer.value),
                critical=False,
            )
        )
        if identity.names:
            alternatives = x509.SubjectAlternativeName(_alternatives(identity.names))
            builder = builder.add_extension(alternatives, critical=False)
        certificate = builder.sign(self.key, hashes.SHA256())
        write_file(directory / f"{identity.file}.key", _private(key), 0o600)
        write_file(directory / f"{identity.file}.crt", _public(certificate), 0o644)


def _public(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def _usage(**given: bool) -> x509.KeyUsage:
    names = (
        "digital_signature",
        "content_commitment",
        "key_encipherment",
        "data_encipherment",
        "key_agreement",
        "key_cert_sign",
        "crl_sign",
        "encipher_only",
        "decipher_only",
    )
    return x509.KeyUsage(**{name: given.get(name, False) for name in names})


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey
) -> x509.CertificateBuilder:
    now = datetime.datetime.now(datetime.UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(VALID_FROM)
        .not_valid_after(now + datetime.timedelta(days=365 * YEARS))
    )
