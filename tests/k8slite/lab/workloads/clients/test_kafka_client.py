"""What the Kafka client concludes from a broker's answers. The accuracy cases run the real one."""

import contextlib
import socket
import socketserver
import struct
import threading
import warnings

import pytest

from tests.k8slite.lab.workloads.clients.test_ready_made import client

with warnings.catch_warnings(action="ignore"):  # it calls what only Python 3.11 and 3.12 deprecate
    from kafka import errors
    from kafka.protocol.consumer import ListOffsetsRequest, ListOffsetsResponse
    from kafka.protocol.metadata import (
        ApiVersionsRequest,
        ApiVersionsResponse,
        MetadataRequest,
        MetadataResponse,
    )
    from kafka.protocol.producer import ProduceRequest, ProduceResponse
    from kafka.protocol.sasl import SaslHandshakeRequest, SaslHandshakeResponse

pytestmark = pytest.mark.slow
NOT_LEADER = errors.NotLeaderForPartitionError.errno
DIRECT = {"K8SLITE_DIRECT": "1"}


class Broker(socketserver.ThreadingTCPServer):
    """Answers with the error codes that a test sets. None closes the connection instead."""

    daemon_threads = True
    topic_error = 0
    offsets_error = 0
    produce_error = 0
    produced = 0

    def finish_request(self, connection, _):
        with contextlib.suppress(ConnectionError):
            while size := connection.recv(4, socket.MSG_WAITALL):
                request = connection.recv(int.from_bytes(size), socket.MSG_WAITALL)
                key, version = struct.unpack_from(">hh", request)
                if (response := self.answer(key)) is None:
                    return
                body = request[4:8] + bytes(response.encode(version=version))
                connection.sendall(len(body).to_bytes(4) + body)

    def answer(self, key):
        if key == ApiVersionsRequest.API_KEY:
            return ApiVersionsResponse(api_keys=[ApiVersionsResponse.ApiVersion(0, 0, 7)])
        if key == SaslHandshakeRequest.API_KEY:
            return SaslHandshakeResponse(error_code=errors.IllegalSaslStateError.errno)
        if key == MetadataRequest.API_KEY:
            topic = MetadataResponse.MetadataResponseTopic
            partitions = [topic.MetadataResponsePartition(leader_id=0)]
            return MetadataResponse(
                brokers=[MetadataResponse.MetadataResponseBroker(0, *self.server_address)],
                topics=[topic(error_code=self.topic_error, name="t", partitions=partitions)],
            )
        if key == ListOffsetsRequest.API_KEY:
            topic = ListOffsetsResponse.ListOffsetsTopicResponse
            partition = topic.ListOffsetsPartitionResponse(error_code=self.offsets_error)
            return ListOffsetsResponse(topics=[topic("t", [partition])])
        assert key == ProduceRequest.API_KEY
        self.produced += 1
        topic = ProduceResponse.TopicProduceResponse
        partition = topic.PartitionProduceResponse(error_code=self.produce_error or 0)
        response = ProduceResponse(responses=[topic(name="t", partition_responses=[partition])])
        return None if self.produce_error is None else response


@pytest.fixture
def broker():
    with Broker(("127.0.0.1", 0), None) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        server.shutdown()


def client_of(broker, env=()):
    return client("kafka", "set", {"CLIENT_PORT": str(broker.server_address[1]), **dict(env)}, "t")


def test_a_write_is_sent_once_and_fails_only_if_the_broker_cannot_have_stored_it(broker):
    outcomes = {
        0: "ok",
        errors.NotEnoughReplicasError.errno: "fail",
        errors.NotEnoughReplicasAfterAppendError.errno: "info",
        errors.RequestTimedOutError.errno: "info",
        NOT_LEADER: "info",
        None: "info",
    }
    with client_of(broker) as ask:
        for code, outcome in outcomes.items():
            broker.produce_error = code
            assert ask("add", 1)["type"] == outcome, code
    assert broker.produced == len(outcomes)


def test_a_direct_client_writes_only_while_its_own_broker_takes_itself_for_the_leader(broker):
    with client_of(broker, DIRECT) as ask:
        broker.offsets_error = NOT_LEADER
        assert (ask("leader")["value"], ask("add", 1)["type"], broker.produced) == (
            False,
            "fail",
            0,
        )
        broker.offsets_error = 0
        assert (ask("leader")["value"], ask("add", 1)["type"], broker.produced) == (True, "ok", 1)


def test_only_a_missing_topic_is_gone_and_a_leader_that_is_not_ready_is_not_empty(broker):
    with client_of(broker) as ask:
        broker.offsets_error = errors.LeaderNotAvailableError.errno
        assert ask("read")["type"] == "fail"
        broker.topic_error = errors.UnknownTopicOrPartitionError.errno
        assert [ask("read")["type"], ask("add", 1)["type"]] == ["gone", "gone"]
