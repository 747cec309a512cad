"""Conditional requests: ETags and 304 Not Modified."""

from __future__ import annotations

from k8slite.apiserver.http.message import Request, Response


def tagged(request: Request, answer: Response, digest: str) -> Response:
    """Add the ETag, or return 304 if the client has it already (RFC 9110, section 13.1.2)."""
    etag = b'"%b"' % digest.encode()
    answer.headers = ((b"Etag", etag), *answer.headers)
    held = request.headers.get(b"if-none-match", b"")
    for each in held.split(b","):
        if each.strip().removeprefix(b"W/") in (etag, b"*"):
            return Response(304, b"", b"", answer.headers)
    return answer
