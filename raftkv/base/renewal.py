"""TLS contexts that reload their files, so that renewing a certificate needs no restart.

The files are read again for each new connection. While they are missing, incomplete or do not fit
together, as in the middle of a renewal, the last contexts that could be loaded stay in use.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from weakref import WeakKeyDictionary

from raftkv.base.host import Tls

log = logging.getLogger(__name__)


class _Renewal:
    def __init__(self, files: Sequence[str], load: Callable[[], Tls]) -> None:
        self._files = files
        self._load = load
        self._contents = self._read()
        self._latest: Tls | None = None
        self.protocols: list[str] = []

    def _read(self) -> list[bytes]:
        # A pipe can be read only once, and that is left to the loader.
        return [path.read_bytes() for path in map(Path, self._files) if path.is_file()]

    def latest(self) -> Tls | None:
        """Return TLS contexts from the newest usable files, or None if they never changed."""
        try:
            contents = self._read()
            if contents != self._contents:
                self._contents = contents
                self._latest = self._load()
                if self.protocols:
                    self._latest.server.set_alpn_protocols(self.protocols)
                log.info("loaded the renewed files %s", ", ".join(self._files))
        except OSError as error:  # also ssl.SSLError
            log.warning("keeping the former certificate of %s: %s", ", ".join(self._files), error)
        return self._latest


_RENEWALS: WeakKeyDictionary[ssl.SSLContext, _Renewal] = WeakKeyDictionary()


def renewing(files: Sequence[str], load: Callable[[], Tls]) -> Tls:
    """Call `load`, and let `current` call it again when the files change. Raises OSError."""
    renewal = _Renewal(files, load)
    tls = load()
    _RENEWALS[tls.client] = _RENEWALS[tls.server] = renewal
    return tls


def current(context: ssl.SSLContext) -> ssl.SSLContext:
    """The context to use for a new connection: this one, unless its files were renewed."""
    renewal = _RENEWALS.get(context)
    latest = renewal.latest() if renewal else None
    if latest is None:
        return context
    successor = latest.server if context.protocol == ssl.PROTOCOL_TLS_SERVER else latest.client
    successor.check_hostname, successor.verify_mode = context.check_hostname, context.verify_mode
    successor.minimum_version = context.minimum_version
    return successor


def offer_protocols(server: ssl.SSLContext, protocols: list[str]) -> None:
    """Set the protocols of ALPN for a server's context and its successors."""
    current(server).set_alpn_protocols(protocols)
    if server in _RENEWALS:
        _RENEWALS[server].protocols = protocols
