"""Authentication by a trusted proxy, which names the user in headers (`X-Remote-User`...).

The proxy is identified by a client certificate of a separate CA. Such a certificate alone does not
name a user. Pure but for a cache.
"""

from __future__ import annotations

from urllib.parse import unquote

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.x509.oid import NameOID

from k8slite.apiserver.http.message import Request
from k8slite.apiserver.user import User

CACHE_MAX = 256
_EXTRA = b"x-remote-extra-"


class FrontProxy:
    """Trusts certificates of `authority` (PEM) with one of these common names; none: any name."""

    def __init__(self, authority: bytes, allowed_names: tuple[str, ...]) -> None:
        self._authority = x509.load_pem_x509_certificate(authority)
        self._allowed = allowed_names
        self._names: dict[bytes, str | None] = {}

    def issued(self, der: bytes) -> bool:
        """Return whether this CA has signed the certificate."""
        return self._name(der) is not None

    def user_of(self, request: Request) -> User | None:
        """Return the user named by the proxy, or None if there is none or the proxy is
        not allowed.
        """
        certificate = request.peer.certificate
        name = None if certificate is None else self._name(certificate)
        user = request.header(b"x-remote-user")
        if name is None or not user or (self._allowed and name not in self._allowed):
            return None
        extra = {
            unquote(key[len(_EXTRA) :].decode("latin-1")): request.values(key)
            for key in request.headers
            if key.startswith(_EXTRA)
        }
        groups = request.values(b"x-remote-group")
        return User(user, request.header(b"x-remote-uid"), groups, extra)

    def _name(self, der: bytes) -> str | None:
        """Return the certificate's common name, or None if another CA has signed it."""
        if der not in self._names:
            if len(self._names) >= CACHE_MAX:
                self._names.clear()
            self._names[der] = self._look(der)
        return self._names[der]

    def _look(self, der: bytes) -> str | None:
        certificate = x509.load_der_x509_certificate(der)
        try:
            certificate.verify_directly_issued_by(self._authority)
        except (ValueError, TypeError, InvalidSignature):
            return None
        names = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
        return str(names[-1].value) if names else ""
