"""The MongoDB client at the moments of a step-down, which only a scripted server can force."""

import contextlib
import socketserver
import struct
import threading

import bson
import pytest

from tests.k8slite.lab.workloads.clients.test_ready_made import client

pytestmark = pytest.mark.slow
HEADER = struct.Struct("<iiii")
OP_REPLY, OP_MSG = 1, 2013
APPEND = [["append", 1, 7]]
HANG_UP = None
NOT_PRIMARY = {"ok": 0, "code": 10107, "errmsg": "not primary"}
CONFLICT = {"ok": 0, "code": 112, "errmsg": "write conflict"}


class Member(socketserver.StreamRequestHandler):
    """A primary. The server's `script` lists the next replies to each command."""

    def handle(self):
        with contextlib.suppress(OSError):
            while header := self.rfile.read(HEADER.size):
                length, request, _, opcode = HEADER.unpack(header)
                reply = self.reply_to(self.rfile.read(length - HEADER.size), opcode)
                if reply is HANG_UP:
                    return
                is_legacy = opcode != OP_MSG
                body = (bytes(16) + b"\1\0\0\0" if is_legacy else bytes(5)) + bson.encode(reply)
                kind = OP_REPLY if is_legacy else OP_MSG
                self.wfile.write(HEADER.pack(HEADER.size + len(body), 0, request, kind) + body)

    def reply_to(self, body, opcode):
        document = body[5:] if opcode == OP_MSG else body[4:].partition(b"\0")[2][8:]
        command = next(bson.decode_iter(document))
        name = next(iter(command))
        if name.lower() not in ("hello", "ismaster"):
            return (self.server.script.get(name) or [{"ok": 1, "n": 1}]).pop(0)
        own = f"127.0.0.1:{self.server.server_address[1]}"
        hello = {"ok": 1, "ismaster": True, "setName": "set", "hosts": [own], "maxWireVersion": 21}
        hello["logicalSessionTimeoutMinutes"] = 30
        # Only the handshakes of the driver's pool offer compression; its monitor's do not.
        waiting = self.server.script.get("handshake") if "compression" in command else None
        return hello | (waiting.pop(0) if waiting else {})


@contextlib.contextmanager
def scripted(script):
    """Yield a function that appends in a transaction, and returns the type of the answer."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Member) as server:
        server.script, server.daemon_threads = script, True
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            with client("mongodb", "append", {"CLIENT_PORT": str(server.server_address[1])}) as ask:
                yield lambda: ask("txn", APPEND)["type"]
        finally:
            server.shutdown()


def test_transactions_recover_after_a_handshake_with_a_member_between_roles():
    script = {}
    with scripted(script) as append:
        assert append() == "ok"
        script |= {"update": [HANG_UP], "handshake": [{"ismaster": False}]}
        outcomes = [append() for _ in range(4)]
    assert not script["handshake"]
    assert (outcomes[0], outcomes[-1]) == ("fail", "ok")


def test_a_commit_whose_repetition_is_refused_is_unknown():
    with scripted({"commitTransaction": [HANG_UP, NOT_PRIMARY]}) as append:
        assert [append(), append()] == ["info", "ok"]


def test_a_conflict_fails_and_keeps_the_connection():
    script = {}
    with scripted(script) as append:
        assert append() == "ok"
        script |= {"update": [CONFLICT], "handshake": [{}]}
        assert [append(), append()] == ["fail", "ok"]
    assert script["handshake"]
