"""Decides which peer streams use TLS, including during a rolling switch to TLS."""

from __future__ import annotations

import ssl

import attrs

from raftkv.base.host import Tls


@attrs.define(kw_only=True)
class Encryption:
    """A member listens either with TLS or without, and connects in the way that the other listens.

    tls: this member's certificates, if it has any.
    listens_plain: it has certificates, but was told to listen without TLS.
    allows_plain: it may connect without TLS to a member that does not answer with it.
    """

    tls: Tls | None
    listens_plain: bool = False
    allows_plain: bool = False

    @property
    def listening(self) -> ssl.SSLContext | None:
        """The context for accepted streams; None for no TLS."""
        return self.tls.server if self.tls and not self.listens_plain else None

    @property
    def is_mixed(self) -> bool:
        """Whether both ways to connect are possible."""
        return self.tls is not None and (self.allows_plain or self.listens_plain)

    def connecting(self, *, wants_plain: bool) -> ssl.SSLContext | None:
        """The context for a new stream to a peer; None for no TLS."""
        return None if self.tls is None or (wants_plain and self.is_mixed) else self.tls.client
