"""The `http` load over TLS, and its gRPC calls to a grpcio server."""

import contextlib
import os
import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

import grpc
import pytest
import trio
from google.protobuf import duration_pb2
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import StreamEnded

from k8slite.grammar.fields import Invalid
from k8slite.lab.base.delivery import begin_delivery, current_delivery
from k8slite.lab.journal import JournalWriter, Readiness
from k8slite.lab.journal.replies import Failure, Reply
from k8slite.lab.kits.service.suite.survey import other_protocol
from k8slite.lab.workloads.grpc_requests import REFLECTION
from k8slite.lab.workloads.http import HttpLoad
from k8slite.lab.workloads.loads import open_clients
from k8slite.lab.workloads.workload import Failed
from k8slite.lab.worlds.processes.brief_stream import open_brief_stream
from raftkv.base.host import Address
from raftkv.base.tls import TlsStream
from tests.certificates import Authority
from tests.k8slite.lab.workloads.test_http import Server

POD = "default/web-0"
OK = Reply(grpc_status=0)
SERVING = b"\x08\x01"


@contextlib.asynccontextmanager
async def open_sender(world, records=(), **options):
    """Yield a function that sends one request, and returns its reply and whether it reused."""
    load = HttpLoad(service="web", **{"protocol": "grpc", "connections": "mixed", **options})
    journal = JournalWriter(None, trio.current_time)

    async def send():
        delivery = begin_delivery()
        try:
            return await client.send(delivery), delivery.reused
        except Failed as error:
            return error.reply, delivery.reused

    async with open_clients([load], world, journal, pod_at=lambda _: POD) as (client,):
        for record in records:
            journal.write(record)
        yield send


async def replies(world, count=1, **options):
    async with open_sender(world, **options) as send:
        return [(await send())[0] for _ in range(count)]


@pytest.fixture
def pem(tmp_path):
    return Authority(tmp_path).files("web")[1:]


class TlsServer(Server):
    """Answers one request on each connection. It reads the next, and hangs up a little later."""

    def __init__(self, nursery, pem):
        super().__init__(nursery)
        self.names = []
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(*pem)
        self.tls.sni_callback = lambda _, name, __: self.names.append(name)

    async def serve(self, stream):
        secure = TlsStream(stream, self.tls)
        with contextlib.suppress(trio.BrokenResourceError):
            await secure.receive_some()
            await secure.send_all(b"HTTP/1.1 302 Found\r\nContent-Length: 0\r\n\r\n")
            await secure.receive_some()
        await trio.sleep(0.3)
        await stream.send_eof()


async def test_https_names_the_host_and_reports_a_dropped_request(nursery, pem, autojump_clock):
    server = TlsServer(nursery, pem)
    found = await replies(server, 2, protocol="https", headers=(("Host", "shop.example:8443"),))
    assert (found, server.names) == ([Reply(status=302), Reply(Failure.LOST)], ["shop.example"])


async def test_a_plain_port_or_a_required_certificate_is_a_tls_error(nursery, pem, autojump_clock):
    mutual = TlsServer(nursery, pem)
    mutual.tls.verify_mode = ssl.CERT_REQUIRED
    for server in (mutual, Server(nursery, requests=1)):
        assert await replies(server, protocol="https") == [Reply(Failure.TLS)]


class Grpcio:
    """A world whose Service is a grpcio server."""

    def __init__(self, pem):
        self.requests = []
        self.health = SERVING
        self.reflects = True
        self.compression = grpc.Compression.NoCompression
        self.padding = b""
        self.entered = threading.Event()
        self.released = threading.Event()
        self.released.set()
        self.server = grpc.server(ThreadPoolExecutor(4), [self])
        pair = tuple(Path(file).read_bytes() for file in reversed(pem))
        self.port = self.server.add_insecure_port("127.0.0.1:0")
        self.tls_port = self.server.add_secure_port(
            "127.0.0.1:0", grpc.ssl_server_credentials([pair])
        )

    def service(self, details):
        if "reflection" not in details.method:
            return grpc.unary_unary_rpc_method_handler(self.answer)
        is_served = self.reflects and "v1alpha" in details.method
        return grpc.unary_unary_rpc_method_handler(self.reflect) if is_served else None

    def answer(self, request, context):
        self.requests.append((request, context.peer()))
        self.entered.set()
        self.released.wait(60)
        if ("x-deny", "1") in context.invocation_metadata():
            context.abort(grpc.StatusCode.PERMISSION_DENIED, "no")
        context.set_compression(self.compression)
        return self.health + self.padding

    def reflect(self, request, context):
        file = FileDescriptorProto(
            name="a.proto", package="shop", dependency=[duration_pb2.DESCRIPTOR.name]
        )
        kind = ".google.protobuf.Duration"
        file.service.add(name="Orders").method.add(name="Wait", input_type=kind, output_type=kind)
        wants_import = REFLECTION["Request"].FromString(request).file_by_filename
        data = duration_pb2.DESCRIPTOR.serialized_pb if wants_import else file.SerializeToString()
        return REFLECTION["Response"](found={"files": [data]}).SerializeToString()

    async def reach_service(self, *_):
        return self.connect

    async def connect(self):
        current_delivery().destination = address = Address("127.0.0.1", self.port)
        return await open_brief_stream(socket.socket(), address)


@pytest.fixture
def grpcio(pem):
    world = Grpcio(pem)
    world.server.start()
    yield world
    world.released.set()
    world.server.stop(0).wait()


@pytest.mark.parametrize("protocol", ["grpc", "grpcs"])
async def test_every_other_call_shares_one_connection(grpcio, protocol):
    grpcio.port = grpcio.tls_port if protocol == "grpcs" else grpcio.port
    assert await replies(grpcio, 6, protocol=protocol) == [OK] * 6
    peers = [peer for _, peer in grpcio.requests]
    assert [peer == peers[0] for peer in peers] == [True, True, False, True, False, True]
    assert current_delivery().pod == POD


@pytest.mark.parametrize("grace", [60, None])
async def test_an_open_call_survives_only_a_graceful_stop(grpcio, grace, nursery):
    def stop():
        grpcio.entered.wait(60)
        grpcio.server.stop(grace)
        grpcio.released.set()

    grpcio.released.clear()
    nursery.start_soon(trio.to_thread.run_sync, stop)
    assert (await replies(grpcio) == [OK]) == bool(grace)
    assert len(grpcio.requests) == 1


@pytest.mark.parametrize("compression", [grpc.Compression.Gzip, grpc.Compression.Deflate])
async def test_a_compressed_response_is_read(grpcio, compression):
    grpcio.compression = compression
    grpcio.padding = b"\x12\x7f" + bytes(127)  # grpcio compresses only what gets shorter
    assert await replies(grpcio, protocol="grpc") == [Reply(grpc_status=0)]


async def test_metadata_is_sent_and_the_status_is_recorded(grpcio):
    found = await replies(grpcio, headers=(("X-Deny", "1"),))
    assert found == [Reply(Failure.STATUS, grpc_status=7)]


async def test_only_a_terminating_pod_may_report_that_it_does_not_serve(grpcio):
    grpcio.health = b"\x08\x02"
    assert (await replies(grpcio))[0].is_unavailable
    assert await replies(grpcio, records=[Readiness(0, "pod", POD, "unready", "Terminating")]) == [
        OK
    ]


@pytest.mark.parametrize("body", ['"3s"', "base64:CAM="])
async def test_a_body_is_encoded_by_reflection_or_given_as_bytes(grpcio, body):
    assert await replies(grpcio, grpc_method="shop.Orders/Wait", body=body) == [OK]
    assert grpcio.requests[0][0] == b"\x08\x03"


@pytest.mark.parametrize(
    ("name", "reflects", "words"),
    [
        ("Wait", True, "does not fit"),
        ("List", True, "does not describe"),
        ("Wait", False, "enable"),
    ],
)
async def test_a_body_that_cannot_be_encoded_is_refused(grpcio, name, reflects, words):
    grpcio.reflects = reflects
    with pytest.raises(Invalid, match=words):
        await replies(grpcio, grpc_method=f"shop.Orders/{name}", body='"soon"')


class Scripted(Server):
    """An HTTP/2 server that treats each call as the next word of its script says."""

    def __init__(self, nursery, script):
        super().__init__(nursery)
        self.script = iter(script)

    async def serve(self, stream):
        h2 = H2Connection(H2Configuration(client_side=False))
        h2.initiate_connection()
        with contextlib.suppress(trio.BrokenResourceError):
            async for data in stream:
                ended = [e.stream_id for e in h2.receive_data(data) if isinstance(e, StreamEnded)]
                word = next(self.script) if ended else "silent"
                if word.startswith("cancel"):
                    await trio.sleep(1 if "late" in word else 0)
                    h2.send_headers(ended[0], [(":status", "200"), ("grpc-status", "1")], True)
                    if "leave" in word:
                        h2.close_connection()
                elif word == "goaway":
                    h2.close_connection(last_stream_id=max(0, ended[0] - 2))
                elif word == "200":
                    h2.send_headers(ended[0], [(":status", word), ("grpc-status", "0")])
                    h2.send_data(ended[0], b"\0\0\0\0\2" + SERVING, end_stream=True)
                elif word == "502":
                    h2.send_headers(ended[0], [(":status", word)])
                    h2.send_data(ended[0], b"Bad Gateway", end_stream=True)
                await stream.send_all(h2.data_to_send())
                if word in ("goaway", "close"):
                    await stream.send_eof()
                    return


@pytest.mark.parametrize(
    ("script", "reply", "connections"),
    [
        (["goaway", "200"], OK, 2),
        (["goaway", "goaway", "200"], Reply(Failure.LOST), 2),
        (["close", "200"], Reply(Failure.LOST), 1),
        (["cancel and leave", "200"], OK, 2),
        (["cancel late and leave", "200"], Reply(Failure.STATUS, grpc_status=1), 1),
        (["cancel", "200"], Reply(Failure.STATUS, grpc_status=1), 1),
        (["502", "200"], Reply(Failure.STATUS, grpc_status=14), 1),
    ],
)
async def test_only_an_unprocessed_call_is_retried_and_only_once(
    script, reply, connections, nursery, autojump_clock
):
    server = Scripted(nursery, ["200", *script])
    assert (await replies(server, 2), server.connections) == ([OK, reply], connections)


async def test_a_connection_is_abandoned_after_a_timeout(nursery, autojump_clock):
    async with open_sender(Scripted(nursery, ["silent", "200"])) as send:
        with trio.move_on_after(5):
            await send()
        assert await send() == (OK, False)


@pytest.mark.parametrize(
    ("tried", "advised"), [("http", "https"), ("grpc", "https"), ("https", "")]
)
async def test_a_trial_finds_the_protocol_of_a_port(tried, advised, nursery, pem, autojump_clock):
    load = HttpLoad(service="web", protocol=tried)
    assert await other_protocol(load, TlsServer(nursery, pem)) == advised
