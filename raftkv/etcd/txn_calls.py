"""Begins the transactions that write, and reads the protobuf message of each only once.

Reading or filling the messages of a transaction's parts costs more than applying it. So all else is
derived from its command, and the usual response, that of puts, is spliced from bytes.
"""

from __future__ import annotations

import functools
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Parts
from raftkv.base.grpc.server_call import Call
from raftkv.base.grpc.service import Method
from raftkv.base.grpc.status import GrpcError
from raftkv.base.kv.commands import Txn
from raftkv.base.varint import varint
from raftkv.errors import KvError
from raftkv.etcd import translate
from raftkv.etcd.kv import response_bytes
from raftkv.etcd.member import Member
from raftkv.wire.protocol import MAX_REQUEST_BYTES

TXN_PATH: Final = "/etcdserverpb.KV/Txn"
TxnRequest: Final = MESSAGES["TxnRequest"]


class WritingTxn(NamedTuple):
    """A request that may write, as a message and as a command, and its encoded size."""

    message: Any
    command: Txn
    size: int


def decode_txn(data: bytes) -> WritingTxn | Any:
    """Decode a TxnRequest. One that only reads, or is refused, stays a message.

    Raises DecodeError.
    """
    message = TxnRequest.FromString(data)
    try:
        command = translate.to_txn(message)
    except (KvError, GrpcError):
        return message
    if len(data) > MAX_REQUEST_BYTES or not translate.writes(command):
        return message
    return WritingTxn(message, command, len(data))


def encode_response(request: Any, result: Any, header: Any) -> Any:
    """Return what `translate.txn_response` does, in a form that is only good for sending."""
    revision, succeeded, rows = result
    if rows.count([revision, None]) < len(rows):  # Only a put has such a result.
        return translate.txn_response(request, result, header)
    number = varint(revision)
    size = len(number)
    # responses=3 { response_put=2 { header=1 { revision=3 } } }
    put = b"\x1a%c\x12%c\x0a%c\x18%b" % (size + 5, size + 3, size + 1, number)
    head = header.SerializeToString()
    outcome = b"\x10\x01" if succeeded else b""
    return Parts([b"\x0a%c%b%b%b" % (len(head), head, outcome, put * len(rows))])


def txn_method(member: Member, ordinary: Method) -> Method:
    """The method Txn for gRPC connections. It leaves other requests to the `ordinary` method."""
    start_other = ordinary.start
    expects_other = ordinary.expects
    assert start_other is not None
    assert expects_other is not None

    def respond(message: Any, result: Any) -> Any:
        return encode_response(message, result, member.header(result[0]))

    def start(call: Call, request: Any) -> bool:
        if type(request) is not WritingTxn:
            return start_other(call, request)
        message, command, size = request
        convert = functools.partial(respond, message)
        if not member.submit(call, command, convert, write=True, size=size):
            call.serve(message)
        return True

    def expects(request: Any) -> int:
        if type(request) is WritingTxn:
            return response_bytes(request.command)
        return expects_other(request)

    decoder = SimpleNamespace(FromString=decode_txn)
    return ordinary._replace(request=decoder, start=start, expects=expects)
