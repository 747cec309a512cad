"""A RabbitMQ client for `k8slite chaos run`. Requires `pip install pika`.

It publishes persistent messages to a quorum queue, waits for each confirm, and never repeats one.
AMQP does not tell who leads a queue, so it asks the management plugin for that.
"""

import base64
import contextlib
import functools
import gc
import http.client
import json
import os
import signal
import ssl
import sys
import tempfile
import time
import warnings
from collections.abc import Callable, Iterator
from concurrent import futures
from typing import Any
from urllib.parse import quote

import pika
from pika import exceptions

ENV = os.environ


def is_on(name: str, default: bool = False) -> bool:
    """Read a switch. An unknown spelling must not pass for off, which may mean plain text."""
    value = ENV.get(name, "").strip().lower()
    if value not in ("", "1", "true", "yes", "on", "0", "false", "no", "off"):
        sys.exit(f"{name} is {value!r}, but must be true or false")
    return value in ("1", "true", "yes", "on") if value else default


def count_in(name: str) -> int:
    value = ENV.get(name, "").strip()
    if value and not (value.isdecimal() and int(value)):
        sys.exit(f"{name} is {value!r}, but must be a number above 0")
    return int(value or 0)


DIRECT = "K8SLITE_DIRECT" in ENV  # it then uses only the node in its own pod
ANEW = "K8SLITE_ANEW" in ENV  # it then opens a new connection for each operation
TLS = is_on("CLIENT_TLS", default=bool(ENV.get("CLIENT_TLS_CERT")))
PORT = int(ENV.get("CLIENT_PORT", 5671 if TLS else 5672))
MEMBER_PORT = int(ENV.get("CLIENT_MEMBER_PORT", PORT))
MANAGEMENT_PORT = count_in("CLIENT_MANAGEMENT_PORT")
MANAGEMENT = [(MANAGEMENT_PORT, TLS)] if MANAGEMENT_PORT else [(15672, False), (15671, True)]
"""The ports to try, and whether each speaks TLS."""
TIMEOUT = float(ENV.get("CLIENT_TIMEOUT", 1))
LONG_SECONDS = 10.0
SLOW_ANSWER_SECONDS = 30.0
"""The management plugin waits twice for 10 seconds for a node that is unreachable."""
USER = ENV.get("CLIENT_USER", "guest")
PASSWORD = ENV.get("CLIENT_PASSWORD", "guest")
VHOST = ENV.get("CLIENT_DATABASE", "/")
QUEUE = ENV.get("K8SLITE_LOAD", "")
PATH = f"{quote(VHOST, safe='')}/{quote(QUEUE, safe='')}"
REPLICAS = count_in("CLIENT_REPLICAS")
PERSISTENT = pika.BasicProperties(delivery_mode=2)
DELIVERIES_MAX = 1_000_000
"""By default, a message is dropped after 20 reads that were cut short, which would look lost."""
PREFETCH_MAX = 65535
SINGLE_READS_MAX = 100


class Refused(Exception):
    """The operation has certainly changed nothing."""


class Denied(Refused):
    """The node does not accept the login."""


class Gone(Refused):
    """The node knows no such queue."""


class Unmanaged(Refused):
    """The node is down, or lacks the management plugin."""


class Overdue(BaseException):
    """The time for an operation is over. The library would swallow an `Exception`."""


FAILURES = (Refused, Overdue, exceptions.AMQPError, http.client.HTTPException, OSError)
DENIALS = (exceptions.ProbableAuthenticationError, exceptions.ProbableAccessDeniedError)


def pem_file(name: str) -> str | None:
    """The file that a variable names. PEM text in the variable gets a file without a name."""
    value = ENV.get(name, "")
    if "-----BEGIN" not in value:
        return value or None
    with tempfile.TemporaryFile("w") as file:
        file.write(value)
        return f"/proc/self/fd/{os.dup(file.fileno())}"


@functools.cache
def tls_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False  # certificates do not name the addresses of pods
    context.verify_mode = ssl.CERT_NONE
    if certificate := pem_file("CLIENT_TLS_CERT"):
        context.load_cert_chain(certificate, pem_file("CLIENT_TLS_KEY"))
    return context


@contextlib.contextmanager
def time_limit(seconds: float) -> Iterator[None]:
    """The library has no timeouts, and a queue without a majority never answers."""

    def interrupt(*_: object) -> None:
        raise Overdue(f"no answer within {seconds:g}s")

    signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def manage(path: str, seconds: float = TIMEOUT) -> Any:
    """Ask the management plugin in this pod. Returns None for what it does not know."""
    login = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
    host = ENV["K8SLITE_POD_IP"]
    for port, is_secure in MANAGEMENT:
        connection = (
            http.client.HTTPSConnection(host, port, timeout=seconds, context=tls_context())
            if is_secure
            else http.client.HTTPConnection(host, port, timeout=seconds)
        )
        with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
            headers = {"Authorization": f"Basic {login}"}
            connection.request("GET", f"/api/{path}?disable_stats=true", headers=headers)
            response = connection.getresponse()
            body = response.read().decode(errors="replace")
            if response.status == http.HTTPStatus.UNAUTHORIZED:
                raise Denied(f"the management plugin answers {body or response.reason}")
            if response.status not in (http.HTTPStatus.OK, http.HTTPStatus.NOT_FOUND):
                raise http.client.HTTPException(f"status {response.status}: {body[:200]}")
            return json.loads(body) if response.status == http.HTTPStatus.OK else None
    raise Unmanaged("the management plugin refuses connections")


def describe_queue(seconds: float) -> Any:
    if queue := manage(f"queues/{PATH}", seconds):
        return queue
    raise Gone(f"the queue {QUEUE} does not exist")


@functools.cache
def own_node() -> str:
    return str(manage("overview", SLOW_ANSWER_SECONDS)["node"])


def open_to(host: str, port: int, vhost: str = VHOST) -> Any:
    parameters = pika.ConnectionParameters(
        host,
        port,
        vhost,
        pika.PlainCredentials(USER, PASSWORD),
        heartbeat=0,  # nothing would send them between two operations
        ssl_options=pika.SSLOptions(tls_context(), host) if TLS else None,
    )
    try:
        with time_limit(TIMEOUT):
            return pika.BlockingConnection(parameters)
    except DENIALS as error:
        raise Denied(describe(error)) from None


class Session:
    """The connection of this client, which lasts until an error leaves its state unknown."""

    def __init__(self) -> None:
        self._channel: Any = None
        self.delivered = 0
        """The tag of the last message that was read, until it is acknowledged."""
        self._asking = futures.ThreadPoolExecutor(1)
        self._question: futures.Future[bool] | None = None
        self._slow_answer: bool | None = None

    def channel(self) -> Any:
        if self._channel is None:
            own = ENV["K8SLITE_POD_IP"]
            address = (own, MEMBER_PORT) if DIRECT else (ENV.get("CLIENT_HOST", own), PORT)
            try:
                connection = open_to(*address)
                with time_limit(TIMEOUT):
                    channel = connection.channel()
                    channel.confirm_delivery()
            except FAILURES as error:
                raise Refused(describe(error)) from None
            self._channel = channel
        return self._channel

    def leads(self) -> bool:
        """While a node is unreachable, each answer is slow, and stands until the next one."""
        is_new = self._question is None
        question = self._question or self._asking.submit(
            lambda: own_node() == describe_queue(SLOW_ANSWER_SECONDS).get("node")
        )
        self._question = question
        if not futures.wait([question], TIMEOUT).done:
            if self._slow_answer is None:
                raise Overdue("the management plugin has not answered yet")
            return self._slow_answer
        self._question = None
        self._slow_answer = None
        leads = question.result()
        self._slow_answer = None if is_new else leads
        return leads

    def acknowledge(self) -> None:
        """If this fails, the messages are delivered again."""
        tag = self.delivered
        self.delivered = 0
        try:
            with time_limit(TIMEOUT):
                self._channel.basic_ack(tag, multiple=True)
        except FAILURES:
            self.close()

    def close(self) -> None:
        with contextlib.suppress(*FAILURES), time_limit(TIMEOUT / 4):
            if self._channel:
                self._channel.connection.close()
        self._channel = None
        self.delivered = 0


def add(session: Session, value: Any) -> None:
    channel = session.channel()
    try:
        with time_limit(TIMEOUT):
            channel.basic_publish("", QUEUE, json.dumps(value), PERSISTENT, mandatory=True)
    except exceptions.UnroutableError:
        raise Gone(f"the queue {QUEUE} does not exist") from None


def count_ready(channel: Any) -> int:
    try:
        return int(channel.queue_declare(QUEUE, passive=True).method.message_count)
    except exceptions.ChannelClosedByBroker as error:
        # A queue whose nodes are down is "not found" too, but in other words.
        if error.reply_text.startswith("NOT_FOUND - no queue"):
            raise Gone(f"the queue {QUEUE} does not exist") from None
        raise


def read(session: Session, _: Any) -> list[Any]:
    """Take the messages that are ready, and no more than are returned, which keeps their order."""
    channel = session.channel()
    values = []
    with time_limit(LONG_SECONDS):
        if count := min(count_ready(channel), PREFETCH_MAX):
            channel.basic_qos(prefetch_count=count)
            for method, _, body in channel.consume(QUEUE):
                values.append(json.loads(body))
                session.delivered = method.delivery_tag
                if len(values) == count:
                    break
            channel.cancel()
        # A queue without a leader counts 0 messages. Only a majority can say that it is empty.
        for _ in range(SINGLE_READS_MAX):
            method, _, body = channel.basic_get(QUEUE)
            if method is None:
                break
            values.append(json.loads(body))
            session.delivered = method.delivery_tag
    return values


def setup(session: Session, members: int) -> None:
    """A queue gets replicas only on the nodes that have joined, however many it asks for."""
    wanted = REPLICAS or members
    arguments = {
        "x-queue-type": "quorum",
        "x-quorum-initial-group-size": wanted,
        "x-delivery-limit": DELIVERIES_MAX,
    }
    channel = session.channel()
    with time_limit(LONG_SECONDS):
        declared = channel.queue_declare(QUEUE, durable=True, arguments=arguments).method
    if (found := len(describe_queue(LONG_SECONDS)["members"])) < wanted:
        if not declared.message_count:
            drop(session, None)
        raise Refused(
            f"the queue got {found} of {wanted} replicas: check that the nodes form one cluster, "
            "for which they need peer discovery and the same Erlang cookie"
        )


def drop(session: Session, _: Any) -> None:
    channel = session.channel()
    with time_limit(LONG_SECONDS):
        channel.queue_delete(QUEUE)


def leader(session: Session, _: Any) -> bool:
    return session.leads()


def replicas_in(status: Any) -> list[Any]:
    """A node that is joining its cluster may answer with an object instead of the list."""
    return status if isinstance(status, list) else []


def in_sync(session: Session, _: Any) -> None:
    queue = describe_queue(TIMEOUT)
    node = own_node()
    if node not in queue["members"]:
        if len(queue["members"]) < REPLICAS:
            raise Refused(f"{node} has no replica of the queue")
        return
    if node not in queue["online"] or 2 * len(queue["online"]) <= len(queue["members"]):
        raise Refused(f"{node} is not connected to a majority of the queue's replicas")
    # Before 4.1, no more than that can be asked. The second look is for writes that go on.
    if (earlier := manage(f"queues/quorum/{PATH}/status")) is not None:
        committed = max((row["Commit Index"] or 0 for row in replicas_in(earlier)), default=0)
        rows = replicas_in(manage(f"queues/quorum/{PATH}/status"))
        own = next((row for row in rows if row["Node Name"] == node), None)
        if own is None:
            raise Refused(f"{node} does not know the state of its replica")
        if own["Raft State"] not in ("leader", "follower") or own["Membership"] != "voter":
            raise Refused(f"the replica on {node} does not vote: its state is {own['Raft State']}")
        if own["Last Log Index"] < committed:
            raise Refused(f"the replica on {node} is behind")


def status(session: Session, _: Any) -> dict[str, Any]:
    try:
        vhosts = sorted((vhost["name"] for vhost in manage("vhosts")), key=lambda name: name != "/")
        vhost = ENV.get("CLIENT_DATABASE") or next(iter(vhosts), VHOST)
        connection = open_to(ENV["K8SLITE_POD_IP"], MEMBER_PORT, vhost)
    except Denied as denial:
        return {"role": "denied", "error": str(denial)}
    except Unmanaged as error:
        raise Refused(
            f"{error}, and only it tells who leads a queue: enable rabbitmq_management, or give "
            "its port with --client-env CLIENT_MANAGEMENT_PORT=PORT"
        ) from None
    with time_limit(TIMEOUT):
        connection.close()
    nodes = []
    with contextlib.suppress(Denied):  # only a user with the tag `monitoring` may list them
        nodes = [node["name"] for node in manage("nodes")]
    replicas = len((manage(f"queues/{PATH}") or {}).get("members", ())) or REPLICAS
    settings = {"x-queue-type": "quorum", "confirms": "on"}
    return {
        "role": "peer",
        "lineage": min(nodes, default=""),  # separate nodes may have the same cluster name
        "databases": vhosts,
        "settings": settings | ({"replicas": str(replicas)} if replicas else {}),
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


def describe(error: BaseException) -> str:
    """The first cause, without the layers that the library puts around it."""
    for inner in (getattr(error, "exception", None), *error.args):
        if isinstance(inner, BaseException):
            return describe(inner)
    return str(error) or repr(error)


def answer_to(session: Session, f: str, value: Any) -> dict[str, Any]:
    if f not in OPERATIONS:
        sys.exit(f"unknown operation {f!r}")
    began = time.monotonic()
    try:
        return {"type": "ok", "value": OPERATIONS[f](session, value)}
    except FAILURES as error:
        is_silent = time.monotonic() - began > TIMEOUT / 2  # a slow node may still lead
        session.close()
        if isinstance(error, Gone):
            return {"type": "gone", "error": str(error)}
        is_open = f in ("add", "setup", "drop") or (f == "leader" and is_silent)
        is_certain = isinstance(error, Refused) or not is_open
        return {"type": "fail" if is_certain else "info", "error": describe(error)}


def main() -> None:
    warnings.filterwarnings("ignore", "BlockingConnection is deprecated")  # pika 1.4 has no other
    session = Session()
    for line in sys.stdin:
        operation = json.loads(line)
        answer = answer_to(session, operation["f"], operation.get("value"))
        print(json.dumps(answer), flush=True)
        if session.delivered:  # only now: what k8slite has not recorded must be delivered again
            session.acknowledge()
        if ANEW:
            session.close()
        if answer["type"] != "ok":
            gc.collect()  # closes the socket of a connection that was interrupted
    os._exit(0)  # without waiting for a slow answer of the management plugin


if __name__ == "__main__":
    main()
