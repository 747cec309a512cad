"""A Kafka client for `k8slite chaos run`. Requires `pip install kafka-python`.

It keeps the load's messages in a topic with one partition, and never repeats a request. The
library encodes the requests, but this program routes them: only the answer of one chosen broker
shows whether a leader that was replaced still takes writes.
"""

import contextlib
import json
import os
import socket
import ssl
import sys
import tempfile
import time
from collections.abc import Callable
from typing import Any

from kafka import errors
from kafka.net.sasl import get_sasl_mechanism
from kafka.protocol.admin import CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest
from kafka.protocol.consumer import FetchRequest, ListOffsetsRequest
from kafka.protocol.metadata import ApiVersionsRequest, MetadataRequest
from kafka.protocol.parser import KafkaProtocol
from kafka.protocol.producer import ProduceRequest
from kafka.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from kafka.record import MemoryRecords, MemoryRecordsBuilder

ENV = os.environ


def is_on(name: str, default: bool = False) -> bool:
    """Read a switch. An unknown spelling must not pass for off, which may mean plain text."""
    value = ENV.get(name, "").strip().lower()
    if value not in ("", "1", "true", "yes", "on", "0", "false", "no", "off"):
        sys.exit(f"{name} is {value!r}, but must be true or false")
    return value in ("1", "true", "yes", "on") if value else default


def count_in(name: str) -> str:
    value = ENV.get(name, "").strip()
    if value and not (value.isdecimal() and int(value)):
        sys.exit(f"{name} is {value!r}, but must be a number above 0")
    return value and str(int(value))


DIRECT = "K8SLITE_DIRECT" in ENV  # it then uses only the broker in its own pod
ANEW = "K8SLITE_ANEW" in ENV  # it then opens a new connection for each operation
TLS = is_on("CLIENT_TLS", default=bool(ENV.get("CLIENT_TLS_CERT")))
PORT = int(ENV.get("CLIENT_PORT", 9092))
MEMBER_PORT = int(ENV.get("CLIENT_MEMBER_PORT", PORT))
TIMEOUT = float(ENV.get("CLIENT_TIMEOUT", 1))
ADMIN_SECONDS = 10.0
TOPIC = ENV.get("K8SLITE_LOAD", "")
ACKS = ENV.get("CLIENT_ACKS", "all").strip().lower().replace("-1", "all")
REPLICAS = count_in("CLIENT_REPLICAS")
CONFIG = {
    "min.insync.replicas": count_in("CLIENT_MIN_INSYNC_REPLICAS"),
    "flush.messages": count_in("CLIENT_FLUSH_MESSAGES"),
}
OVERRIDES = {name: value for name, value in CONFIG.items() if value}
TOPIC_SETTINGS = {
    "min.insync.replicas": "min.insync.replicas",
    "flush.messages": "log.flush.interval.messages",
    "unclean.leader.election.enable": "unclean.leader.election.enable",
}
"""The reported settings of the topic, each with the broker's setting that is its default."""
TIMEOUTS = ("broker.session.timeout.ms", "replica.lag.time.max.ms")
UNLIMITED = str(2**63 - 1)
MECHANISMS = ["PLAIN", "SCRAM-SHA-512", "SCRAM-SHA-256"]
"""The one that last worked comes first."""
EARLIEST = -2
LATEST = -1
TOPIC_RESOURCE = 2
BROKER_RESOURCE = 4
FETCH_BYTES = 1 << 20
# "Not the leader" is not among these: a leader that is deposed after the append says so too.
REFUSALS = (errors.NotEnoughReplicasError, errors.TopicAuthorizationFailedError)


class Refused(Exception):
    """The operation has certainly changed nothing."""


class Denied(Refused):
    """The broker does not accept the login."""


class Gone(Refused):
    """The broker knows no such topic."""


class ControllerOnly(Refused):
    """The port belongs to a KRaft controller, which serves no clients."""


FAILURES = (Refused, errors.KafkaError, OSError)


def pem_file(name: str) -> str | None:
    """The file that a variable names. PEM text in the variable gets a file without a name."""
    value = ENV.get(name, "")
    if "-----BEGIN" not in value:
        return value or None
    with tempfile.TemporaryFile("w") as file:
        file.write(value)
        return f"/proc/self/fd/{os.dup(file.fileno())}"


def tls_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False  # certificates do not name the addresses of pods
    context.verify_mode = ssl.CERT_NONE
    if certificate := pem_file("CLIENT_TLS_CERT"):
        context.load_cert_chain(certificate, pem_file("CLIENT_TLS_KEY"))
    return context


CONTEXT = tls_context() if TLS else None


def check(code: int, message: str | None = None) -> None:
    if code:
        raise errors.for_code(code)(*filter(None, [message]))


class Broker:
    """A connection to one broker. Its requests have versions that Kafka 2.1 to 4 accept."""

    def __init__(self, host: str, port: int) -> None:
        self.socket = socket.create_connection((host, port), TIMEOUT)
        self.address = self.socket.getpeername()[0]
        if CONTEXT:
            self.socket = CONTEXT.wrap_socket(self.socket, server_hostname=host)
        self.protocol = KafkaProtocol(client_id="k8slite")

    def call(self, request: Any, seconds: float = TIMEOUT) -> Any:
        self.socket.settimeout(seconds)
        self.protocol.send_request(request)
        self.socket.sendall(self.protocol.send_bytes())
        while data := self.socket.recv(FETCH_BYTES):
            if responses := self.protocol.receive_bytes(data):
                return responses[0][1]
        raise ConnectionError("the broker closed the connection")

    def log_in(self, mechanism: str) -> None:
        apis = self.call(ApiVersionsRequest(version=0)).api_keys
        if all(api.api_key != ProduceRequest.API_KEY for api in apis):
            raise ControllerOnly("this is the port of a controller")
        offer = self.call(SaslHandshakeRequest(version=1, mechanism=mechanism))
        if offer.error_code == errors.IllegalSaslStateError.errno:  # the listener has no SASL
            return
        user = ENV.get("CLIENT_USER")
        if offer.error_code or not user:
            raise Denied(f"the listener needs a login by SASL {' or '.join(offer.mechanisms)}")
        exchange = get_sasl_mechanism(mechanism)(
            sasl_mechanism=mechanism,
            sasl_plain_username=user,
            sasl_plain_password=ENV.get("CLIENT_PASSWORD", ""),
        )
        while not exchange.is_done():
            reply = self.call(SaslAuthenticateRequest(version=1, auth_bytes=exchange.auth_bytes()))
            if reply.error_code:
                raise Denied(reply.error_message)
            exchange.receive(bytes(reply.auth_bytes))

    def metadata(self) -> Any:
        topics = [MetadataRequest.MetadataRequestTopic(name=TOPIC)]
        return self.call(MetadataRequest(version=7, topics=topics, allow_auto_topic_creation=False))

    def offset(self, timestamp: int) -> int:
        """Only a broker that takes itself for the leader answers without an error."""
        topic = ListOffsetsRequest.ListOffsetsTopic
        partition = topic.ListOffsetsPartition(partition_index=0, timestamp=timestamp)
        topics = [topic(name=TOPIC, partitions=[partition])]
        reply = self.call(ListOffsetsRequest(version=2, replica_id=-1, topics=topics))
        found = reply.topics[0].partitions[0]
        check(found.error_code)
        return int(found.offset)

    def leads(self) -> bool:
        try:
            self.offset(EARLIEST)
        except (errors.NotLeaderForPartitionError, errors.UnknownTopicOrPartitionError):
            return False
        return True

    def configs(self, kind: int, names: list[str], keys: list[str]) -> dict[str, dict[str, str]]:
        """The settings of those resources that the broker describes."""
        resource = DescribeConfigsRequest.DescribeConfigsResource
        asked = [resource(kind, name, keys) for name in names]
        results = self.call(DescribeConfigsRequest(version=2, resources=asked)).results
        described = (result for result in results if not result.error_code)
        return {r.resource_name: {c.name: c.value for c in r.configs} for r in described}


def open_to(host: str, port: int) -> Broker:
    """Log in by the first mechanism that works. Each refusal ends its connection."""
    denials = []
    for mechanism in list(MECHANISMS if ENV.get("CLIENT_USER") else MECHANISMS[:1]):
        broker = Broker(host, port)
        try:
            broker.log_in(mechanism)
        except Denied as denial:
            denials.append(denial)
            broker.socket.close()
            continue
        MECHANISMS.remove(mechanism)
        MECHANISMS.insert(0, mechanism)
        return broker
    raise min(denials, key=lambda denial: "needs a login" in str(denial))


def partition_in(metadata: Any) -> Any:
    topic = metadata.topics[0]
    if topic.error_code == errors.UnknownTopicOrPartitionError.errno:
        raise Gone(f"the topic {TOPIC} does not exist")
    check(topic.error_code)
    return next(partition for partition in topic.partitions if partition.partition_index == 0)


class Session:
    """The connections of this client, which last until an error leaves their state unknown."""

    def __init__(self) -> None:
        self._brokers: dict[tuple[str, int], Broker] = {}
        self._leader: Broker | None = None
        self._own: set[int] = set()

    def _broker(self, host: str, port: int) -> Broker:
        if (host, port) not in self._brokers:
            self._brokers[host, port] = open_to(host, port)
        return self._brokers[host, port]

    def member(self) -> Broker:
        return self._broker(ENV["K8SLITE_POD_IP"], MEMBER_PORT)

    def own_nodes(self, metadata: Any) -> set[int]:
        """The ID of the broker in this pod, if it is found."""
        names = {ENV.get("K8SLITE_POD", "").rpartition("/")[2], ENV["K8SLITE_POD_IP"]}
        named = {b.node_id for b in metadata.brokers if {b.host, b.host.split(".")[0]} & names}
        self._own = self._own or named
        if not self._own:  # a broker describes only itself, but logs an error for each other ID
            asked = [str(broker.node_id) for broker in metadata.brokers]
            self._own = set(map(int, self.member().configs(BROKER_RESOURCE, asked, ["node.id"])))
        return self._own

    def bootstrap(self) -> Broker:
        host = ENV.get("CLIENT_HOST", ENV["K8SLITE_POD_IP"])
        return self.member() if DIRECT else self._broker(host, PORT)

    def advertised(self, metadata: Any, node: int) -> Broker:
        broker = next((broker for broker in metadata.brokers if broker.node_id == node), None)
        if broker is None:
            raise Refused("no broker leads")
        return self._broker(broker.host, broker.port)

    def leader(self) -> Broker:
        if self._leader is None:
            broker = self.bootstrap()
            metadata = broker.metadata()
            partition = partition_in(metadata)
            broker = broker if DIRECT else self.advertised(metadata, partition.leader_id)
            if not broker.leads():
                raise Refused("the broker does not lead the partition")
            self._leader = broker
        return self._leader

    def controller(self) -> Broker:
        """The broker for changes to topics. With KRaft, any of them passes these on."""
        metadata = self.bootstrap().metadata()
        return self.advertised(metadata, metadata.controller_id)

    def close(self) -> None:
        for broker in self._brokers.values():
            broker.socket.close()
        self._brokers.clear()
        self._leader = None


def add(session: Session, value: Any) -> str:
    try:
        leader = session.leader()
    except (errors.KafkaError, OSError) as error:
        session.close()
        raise Refused(describe(error)) from None
    batch = MemoryRecordsBuilder(magic=2, compression_type=0, batch_size=FETCH_BYTES)
    batch.append(None, None, json.dumps(value).encode())
    batch.close()
    topic = ProduceRequest.TopicProduceData
    partition = topic.PartitionProduceData(index=0, records=bytes(batch.buffer()))
    request = ProduceRequest(
        version=7,
        acks=-1 if ACKS == "all" else 1,
        timeout_ms=int(TIMEOUT * 900),
        topic_data=[topic(name=TOPIC, partition_data=[partition])],
    )
    check(leader.call(request).responses[0].partition_responses[0].error_code)
    return str(leader.address)


def read(session: Session, _: Any) -> list[Any]:
    """Read what a consumer gets. A new leader tells no end until it knows what is committed."""
    session.close()  # a replaced leader would still answer on an old connection
    leader = session.leader()
    offset = leader.offset(EARLIEST)
    end = leader.offset(LATEST)
    values = []
    while offset < end:
        topic = FetchRequest.FetchTopic
        partition = topic.FetchPartition(
            partition=0, fetch_offset=offset, partition_max_bytes=FETCH_BYTES
        )
        request = FetchRequest(version=10, topics=[topic(topic=TOPIC, partitions=[partition])])
        found = leader.call(request, ADMIN_SECONDS).responses[0].partitions[0]
        check(found.error_code)
        batches = MemoryRecords(bytes(found.records or b""))
        records = [record for batch in batches for record in batch if record.offset >= offset]
        if not records:
            raise Refused(f"the partition ends at offset {offset} instead of {end}")
        values += [json.loads(record.value) for record in records]
        offset = records[-1].offset + 1
    return values


def setup(session: Session, members: int) -> None:
    topic = CreateTopicsRequest.CreatableTopic
    new = topic(
        name=TOPIC,
        num_partitions=1,
        replication_factor=int(REPLICAS or members),
        configs=[topic.CreatableTopicConfig(*setting) for setting in OVERRIDES.items()],
    )
    request = CreateTopicsRequest(version=3, topics=[new], timeout_ms=int(ADMIN_SECONDS * 900))
    result = session.controller().call(request, ADMIN_SECONDS).topics[0]
    with contextlib.suppress(errors.TopicAlreadyExistsError):
        check(result.error_code, result.error_message)


def drop(session: Session, _: Any) -> None:
    request = DeleteTopicsRequest(
        version=3, topic_names=[TOPIC], timeout_ms=int(ADMIN_SECONDS * 900)
    )
    with contextlib.suppress(errors.UnknownTopicOrPartitionError):
        check(session.controller().call(request, ADMIN_SECONDS).responses[0].error_code)


def leader(session: Session, _: Any) -> bool:
    return session.member().leads()


def in_sync(session: Session, _: Any) -> None:
    metadata = session.member().metadata()
    partition = partition_in(metadata)
    replicas = set(partition.replica_nodes)
    # A broker that cannot be identified, such as one that is fenced, may be any of the replicas.
    behind = (session.own_nodes(metadata) or replicas) & replicas - set(partition.isr_nodes)
    if behind:
        raise Refused(f"broker {min(behind)} is not among the in-sync replicas")
    if partition.leader_id < 0:
        raise Refused("the partition has no leader")


def status(session: Session, _: Any) -> dict[str, Any]:
    try:
        member = session.member()
    except ControllerOnly:
        return {"role": "witness"}
    except Denied as denial:
        return {"role": "denied", "error": str(denial)}
    metadata = member.metadata()
    topic = metadata.topics[0]
    if topic.error_code == errors.TopicAuthorizationFailedError.errno:
        return {
            "role": "denied",
            "error": "its ACLs allow no topics whose names begin with k8slite",
        }
    keys = [*TOPIC_SETTINGS.values(), *TIMEOUTS]
    nodes = list(map(str, session.own_nodes(metadata)))
    own = next(iter(member.configs(BROKER_RESOURCE, nodes, keys).values()), {})
    found = {name: own.get(default) for name, default in TOPIC_SETTINGS.items()} | OVERRIDES
    found |= member.configs(TOPIC_RESOURCE, [TOPIC], list(TOPIC_SETTINGS)).get(TOPIC, {})
    if found["flush.messages"] == UNLIMITED:
        found["flush.messages"] = "never"
    planned = REPLICAS or len(metadata.brokers)
    replicas = len(topic.partitions[0].replica_nodes) if topic.partitions else planned
    settings = {"acks": ACKS, "replicas": replicas, **found}
    settings |= {name: own.get(name) for name in TIMEOUTS}
    return {
        "role": "peer",
        "replicates": bool(metadata.brokers),
        "lineage": metadata.cluster_id or "",
        "settings": {name: str(value or "unknown") for name, value in settings.items()},
    }


OPERATIONS: dict[str, Callable[[Session, Any], Any]] = {
    "add": add,
    "read": read,
    "setup": setup,
    "drop": drop,
    "leader": leader,
    "in-sync": in_sync,
    "status": status,
}


def describe(error: Exception) -> str:
    return str(error) or type(error).__name__


def answer_to(session: Session, f: str, value: Any) -> dict[str, Any]:
    if f not in OPERATIONS:
        sys.exit(f"unknown operation {f!r}")
    began = time.monotonic()
    try:
        return {"type": "ok", "value": OPERATIONS[f](session, value)}
    except FAILURES as error:
        if not (DIRECT and isinstance(error, Refused)):
            session.close()
        if isinstance(error, Gone):
            return {"type": "gone", "error": str(error)}
        is_silent = time.monotonic() - began > TIMEOUT / 2  # a slow broker may still lead
        is_open = f in ("add", "setup", "drop") or (f == "leader" and is_silent)
        is_certain = isinstance(error, (Refused, *REFUSALS)) or not is_open
        return {"type": "fail" if is_certain else "info", "error": describe(error)}


def main() -> None:
    if ACKS not in ("all", "1"):
        sys.exit(f"CLIENT_ACKS is {ACKS!r}, but must be all or 1: only acknowledged writes count")
    session = Session()
    for line in sys.stdin:
        operation = json.loads(line)
        answer = answer_to(session, operation["f"], operation.get("value"))
        if ANEW:
            session.close()
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
