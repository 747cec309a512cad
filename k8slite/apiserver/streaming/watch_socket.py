"""Watches over WebSocket: kube-apiserver's handshake, and its message for each event. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping

from k8slite.api.status import ApiError, bad_request
from k8slite.apiserver.http.message import StreamResponse
from k8slite.apiserver.http.websocket_stream import WebSocketResponse
from k8slite.streaming.upgrade import UpgradeRefused, choose_websocket, split_protocols
from k8slite.streaming.websocket import server_frame

_ORIGIN = re.compile(rb"[A-Za-z][A-Za-z0-9+.-]*:|/")
_LENGTH_BYTES = 4


def over_websocket(
    headers: Mapping[bytes, bytes], watch: StreamResponse, *, is_protobuf: bool
) -> WebSocketResponse:
    """Accept the upgrade of a watch with these request headers. Raises ApiError 400 or 403."""
    # A watch has no subprotocol of its own. Browsers must offer one beside their token, and
    # expect to get it back.
    _, offered = split_protocols(headers)
    accepted = (offered or [""])[0]
    try:
        upgrade = choose_websocket(headers, [accepted])
    except UpgradeRefused as refused:
        raise bad_request(refused.message) from None
    if not _ORIGIN.match(headers.get(b"origin", b"")):
        text = "a watch over WebSocket needs an Origin header with a URL, such as the server's"
        raise ApiError(403, "Forbidden", text)
    if len(offered) > 1:
        raise bad_request("a watch over WebSocket accepts only one subprotocol beside the token")
    to_frame = _protobuf_frame if is_protobuf else _json_frame
    return WebSocketResponse(watch.run, watch.content_type, upgrade.headers, to_frame)


def _json_frame(event: bytes) -> bytes:
    return server_frame(event, text=True)


def _protobuf_frame(event: bytes) -> bytes:
    """A message has its own length, so the event's length prefix is left out."""
    return server_frame(event[_LENGTH_BYTES:], text=False)
