"""An etcd API connection, which maps store errors to etcd's codes and messages."""

from __future__ import annotations

import functools
from typing import Any

from raftkv.base.grpc import server
from raftkv.base.grpc.server_call import Call
from raftkv.base.tls import certified_name
from raftkv.errors import KvError
from raftkv.wire.grpc_errors import rpc_error


class GrpcConnection(server.GrpcConnection):
    """Serves one client until it disconnects."""

    @functools.cached_property
    def certified_name(self) -> str:
        return certified_name(self._stream)

    async def _serve(self, call: Call, request: Any | None) -> None:
        try:
            await super()._serve(call, request)
        except KvError as error:
            raise rpc_error(error) from error
