"""Opens the connections of an `http` load, with or without TLS, and notes which pod got each."""

from __future__ import annotations

import errno
import os
import ssl
from typing import Final

import attrs
import trio

from k8slite.lab.base.delivery import NO_ENDPOINT, Delivery
from k8slite.lab.journal import FaultEnded, FaultStarted, Record
from k8slite.lab.journal.fault_records import propagation_delay
from k8slite.lab.journal.replies import Failure, Reply
from k8slite.lab.journal.service_records import LOST, REROUTED
from k8slite.lab.workloads.workload import Failed, NotSent, PodFinder
from k8slite.lab.world import Connect
from raftkv.base.http.client import STREAM_ERRORS
from raftkv.base.tls import TlsStream, explain

EXHAUSTED: Final = (errno.EMFILE, errno.ENFILE, errno.EADDRNOTAVAIL, errno.ENOMEM)
"""The errors for a runner without descriptors, ports or memory. They are not the Service's."""


@attrs.define
class Dialer:
    """Connects to a Service. It listens to the journal for propagation delays."""

    connect: Connect
    pod_at: PodFinder | None
    tls: ssl.SSLContext | None = None
    server_name: str = ""
    _delaying: set[int] = attrs.Factory(set)
    """The IDs of the running maintenance tasks that have a propagation delay."""

    def saw_record(self, record: Record) -> None:
        if type(record) is FaultStarted and propagation_delay(record.step):
            self._delaying.add(record.id)
        elif type(record) is FaultEnded:
            self._delaying.discard(record.id)

    async def dial(self, delivery: Delivery) -> trio.abc.Stream:
        """Open a connection, and note its pod in `delivery`. Raises Failed and NotSent."""
        delivery.pod = None
        delivery.reused = False
        stream = await self._connect(delivery)
        if self.tls is None:
            return stream
        try:
            secure = TlsStream(stream, self.tls, self.server_name)
            await secure.do_handshake()
        except BaseException as error:
            await trio.aclose_forcefully(stream)
            if isinstance(error, STREAM_ERRORS):
                raise broken_connection(error, certain=True) from None
            raise
        return secure

    async def _connect(self, delivery: Delivery) -> trio.abc.Stream:
        is_race_forced = bool(self._delaying)
        try:
            stream = await self.connect()
            if is_race_forced and delivery.rerouted_from:
                # Only luck saved it: a stopped pod refuses connections until its network is gone.
                delivery.destination = delivery.rerouted_from
                await stream.aclose()
                raise Failed(REROUTED, certain=True, reply=Reply(Failure.REROUTED))
            return stream
        except OSError as error:
            reason = os.strerror(error.errno) if error.errno else str(error) or "no connection"
            if error.errno in EXHAUSTED:
                raise NotSent(reason) from None
            failure = Failure.REFUSED if error.errno == errno.ECONNREFUSED else Failure.OTHER
            raise Failed(reason, certain=True, reply=Reply(failure)) from None
        finally:
            if self.pod_at and delivery.destination:
                is_unrouted = delivery.destination == NO_ENDPOINT
                delivery.pod = "" if is_unrouted else self.pod_at(delivery.destination)


def broken_connection(error: BaseException, *, certain: bool) -> Failed:
    """Tell a TLS error, which in TLS 1.3 may follow the handshake, from a lost connection."""
    while error.__cause__:
        error = error.__cause__
    if type(error) is ssl.SSLError:  # its subclasses stand for the end of the connection
        return Failed(f"a TLS error: {explain(error)}", certain=certain, reply=Reply(Failure.TLS))
    return Failed(LOST, certain=certain, reply=Reply(Failure.LOST))
