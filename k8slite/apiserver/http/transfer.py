"""The timeouts, compression and refusals that HTTP/1.1 and HTTP/2 connections share."""

from __future__ import annotations

import ssl

import trio
from isal import isal_zlib

from k8slite.api.status import ApiError
from k8slite.apiserver.http.message import (
    Request,
    Response,
    StreamResponse,
    UpgradeResponse,
    json_response,
)
from raftkv.base.http.parser import BadRequest

IDLE_SECONDS = 90.0  # between requests; kube-apiserver's limit
RECEIVE_SECONDS = 60.0  # from a request's first byte to its last
SEND_SECONDS = 60.0  # for one chunk of a response, plus for long ones:
SEND_BYTES_PER_SECOND = 64 * 1024
GZIP_BYTES_MIN = 128 * 1024  # the size from which kube-apiserver compresses
GZIP_STEP_BYTES = 256 * 1024  # compress this much, then let other tasks run
PIECE_BYTES = 256 * 1024  # of a large response
STALLED_SECONDS = 2.0  # if a piece takes longer while memory is short, the response is aborted
TOO_MANY_UPLOADS = "Too many large requests, please try again later."

BROKEN = (trio.BrokenResourceError, trio.ClosedResourceError, ssl.SSLError, OSError)


async def compressed(request: Request, answer: Response) -> Response:
    """Return the response in gzip, if the client accepts that."""
    if b"gzip" not in request.headers.get(b"accept-encoding", b""):
        return answer
    packer = isal_zlib.compressobj(1, isal_zlib.DEFLATED, 31)  # in a third of zlib's time
    packed: list[bytes] = []
    view = memoryview(answer.body)
    for start in range(0, len(view), GZIP_STEP_BYTES):
        packed.append(packer.compress(view[start : start + GZIP_STEP_BYTES]))
        await trio.lowlevel.checkpoint()
    packed += packer.compress(answer.tail), packer.flush()
    headers = (*answer.headers, (b"Content-Encoding", b"gzip"), (b"Vary", b"Accept-Encoding"))
    return Response(answer.status, b"".join(packed), answer.content_type, headers)


def refusal(error: BadRequest) -> Response:
    """Return the response to a request that does not reach the handler."""
    if error.status == 413:
        return json_response(413, ApiError(413, "RequestEntityTooLarge", error.message).to_status())
    return Response(error.status, error.message.encode(), b"text/plain; charset=utf-8")


async def abandon(answer: StreamResponse | UpgradeResponse) -> None:
    """Release the resources of a response that will never run, even if the task is cancelled."""
    if answer.abandon is not None:
        with trio.CancelScope(shield=True):
            await answer.abandon()
