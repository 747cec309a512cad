"""A NATS JetStream client for `k8slite chaos run`. Requires `pip install nats-py`.

Each number is one message in a stream of the load's own. A write waits for its acknowledgement, and
is never repeated. A read is a new consumer, which gets the stream from its beginning.
CLIENT_PASSWORD is a password, or without CLIENT_USER a token, an NKey seed or a credentials file's
text. The last two also need `pip install nkeys`, which has no wheel.
Any error ends the connection.
"""

import asyncio
import contextlib
import http.client
import json
import os
import random
import re
import socket
import ssl
import sys
import tempfile
from pathlib import Path
from typing import Any

from nats import errors
from nats.aio.client import Client, RawCredentials

ENV = os.environ


def is_on(name: str, default: bool = False) -> bool:
    """Read a switch. An unknown spelling must not pass for off, which may mean plain text."""
    value = ENV.get(name, "").strip().lower()
    if value not in ("", "1", "true", "yes", "on", "0", "false", "no", "off"):
        sys.exit(f"{name} is {value!r}, but must be true or false")
    return value in ("1", "true", "yes", "on") if value else default


OWN = ENV["K8SLITE_POD_IP"]
DIRECT = "K8SLITE_DIRECT" in ENV  # it then uses only the server in its own pod
ANEW = "K8SLITE_ANEW" in ENV  # it then opens a new connection for each operation
HOSTS = ENV.get("CLIENT_HOST", OWN).split(",")
PORT = int(ENV.get("CLIENT_PORT", 4222))
MEMBER_PORT = int(ENV.get("CLIENT_MEMBER_PORT", PORT))
MONITOR_PORT = int(ENV.get("CLIENT_MONITOR_PORT", 8222))
TLS = is_on("CLIENT_TLS", default=bool(ENV.get("CLIENT_TLS_CERT")))
REPLICAS = ENV.get("CLIENT_REPLICAS", "")
STORAGE = ENV.get("CLIENT_STORAGE", "file")
TIMEOUT = float(ENV.get("CLIENT_TIMEOUT", 1))
STREAM = re.sub(r"[^-\w]", "_", ENV.get("K8SLITE_LOAD", ""), flags=re.ASCII)

REPLICAS_MAX = 5
GREETING_SECONDS = 0.5
SETUP_SECONDS = 10.0
CONSUMER_NANOSECONDS = 5 * 10**9
"""How long the servers keep a consumer after its read."""
NOT_ENABLED_FOR_ACCOUNT = 10039
NAME_IN_USE = 10058
STREAM_NOT_FOUND = 10059
OF_OWN_SERVER = ("status", "leader", "in-sync")


class Refused(errors.Error):
    """JetStream has answered with an error."""

    def __init__(self, error: dict[str, Any]) -> None:
        super().__init__(error.get("description", ""))
        self.code = error.get("err_code")


ERRORS = (errors.Error, OSError, EOFError, ModuleNotFoundError)


def tls_context() -> ssl.SSLContext:
    """Certificates do not name the addresses of pods, so the server is not verified."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if ENV.get("CLIENT_TLS_CERT"):
        with tempfile.TemporaryFile("w") as file:  # the key is never in a file with a name
            for value in filter(None, [ENV["CLIENT_TLS_CERT"], ENV.get("CLIENT_TLS_KEY")]):
                print(value if "-----BEGIN" in value else Path(value).read_text(), file=file)
            file.flush()
            context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
    return context


def login() -> dict[str, Any]:
    secret = ENV.get("CLIENT_PASSWORD", "")
    if user := ENV.get("CLIENT_USER"):
        return {"user": user, "password": secret}
    if "BEGIN NATS USER JWT" in secret:
        return {"user_credentials": RawCredentials(secret)}
    if re.fullmatch(r"SU[A-Z2-7]{56}", secret):
        return {"nkeys_seed_str": secret}
    return {"token": secret} if secret else {}


def greets(host: str, port: int) -> bool:
    """Whether a server speaks first. With `handshake_first`, it waits for TLS instead."""
    with socket.create_connection((host, port), TIMEOUT) as connection:
        connection.settimeout(GREETING_SECONDS)
        with contextlib.suppress(TimeoutError):
            return bool(connection.recv(1))
    return False


class Connection:
    """A connection to one server, which is never reopened."""

    tls_first: bool | None = None
    """Whether the last server that took a connection expected TLS before its greeting."""

    def __init__(self) -> None:
        self.client = Client()
        self.complaint = ""
        """The last error that the server sent by itself, such as a missing permission."""

    async def open(self, host: str, port: int) -> None:
        options = login()
        if TLS:
            first = not greets(host, port) if self.tls_first is None else self.tls_first
            options |= {"tls": tls_context(), "tls_handshake_first": first}
        address = f"[{host}]" if ":" in host else host
        async with asyncio.timeout(TIMEOUT):
            await self.client.connect(
                f"nats://{address}:{port}", allow_reconnect=False, error_cb=self._note, **options
            )
        Connection.tls_first = options.get("tls_handshake_first")

    async def _note(self, error: Exception) -> None:
        self.complaint = str(error)
        if isinstance(error, OSError) and not self.client.is_connected:
            raise error  # the library would try again until the timeout

    async def close(self) -> None:
        with contextlib.suppress(*ERRORS):
            async with asyncio.timeout(GREETING_SECONDS):
                await self.client.close()

    async def request(self, subject: str, body: Any = None, seconds: float = TIMEOUT) -> Any:
        payload = b"" if body is None else json.dumps(body).encode()
        reply = json.loads((await self.client.request(subject, payload, seconds)).data)
        if "error" in reply:
            raise Refused(reply["error"])
        return reply

    async def stream(self) -> Any:
        """Ask the stream's leader for its state."""
        return await self.request(f"$JS.API.STREAM.INFO.{STREAM}")

    @property
    def server(self) -> dict[str, Any]:
        """The server's greeting."""
        return self.client._server_info


async def create(connection: Connection, pods: int) -> None:
    replicas = int(REPLICAS or min(pods, REPLICAS_MAX))
    config = {"name": STREAM, "subjects": [STREAM], "num_replicas": replicas, "storage": STORAGE}
    try:
        await connection.request(f"$JS.API.STREAM.CREATE.{STREAM}", config, SETUP_SECONDS)
    except Refused as error:
        if error.code != NAME_IN_USE:
            raise


async def drop(connection: Connection) -> None:
    try:
        await connection.request(f"$JS.API.STREAM.DELETE.{STREAM}", None, SETUP_SECONDS)
    except Refused as error:
        if error.code != STREAM_NOT_FOUND:
            raise


async def consume(connection: Connection) -> list[Any]:
    """Receive all messages up to the last one that the stream's leader has."""
    state = (await connection.stream())["state"]
    if not state["messages"]:
        return []
    inbox = connection.client.new_inbox()
    subscription = await connection.client.subscribe(inbox)
    config = {
        "deliver_subject": inbox,
        "ack_policy": "none",
        "mem_storage": True,
        "inactive_threshold": CONSUMER_NANOSECONDS,
    }
    body = {"stream_name": STREAM, "config": config}
    await connection.request(f"$JS.API.CONSUMER.CREATE.{STREAM}", body)
    values = []
    sequence = 0
    while sequence < state["last_seq"]:
        message = await subscription.next_msg(TIMEOUT)
        values.append(message.data.decode(errors="replace"))
        sequence = message.metadata.sequence.stream
    await subscription.unsubscribe()
    return [int(value) if value.isdecimal() else value for value in values]


async def leads(connection: Connection) -> bool:
    """A leader answers for its stream, even while it is cut off. Other servers may stay silent."""
    try:
        cluster = (await connection.stream()).get("cluster", {})
    except (errors.TimeoutError, errors.NoRespondersError, Refused):
        await asyncio.wait_for(connection.client.flush(), TIMEOUT)  # or else the server hangs
        return False
    name = connection.server["server_name"]
    return bool(cluster.get("leader", "" if "name" in cluster else name) == name)


async def why_behind(connection: Connection) -> str:
    """Say why this server's replica is not current, or return ""."""
    stream = await connection.stream()
    cluster = stream.get("cluster", {})
    name = connection.server["server_name"]
    if "name" in cluster and not cluster.get("leader"):
        return "the stream has no leader"
    if cluster.get("leader", name) == name:
        return ""
    followers = cluster.get("replicas", ())
    own = [follower for follower in followers if follower["name"] == name]
    for follower in own or followers:  # a leader may not know the name of an absent follower
        if not follower["current"]:
            lag = f"{follower.get('lag', 0):,} operations behind"
            return f"{follower['name']} is {'offline' if follower.get('offline') else lag}"
    # The leader knows only what the follower has confirmed, and not what it has lost since.
    wanted = stream["state"]["messages"]
    if own and (local := monitored("/jsz?streams=true")):
        streams = (s for a in local.get("account_details", ()) for s in a.get("stream_detail", ()))
        count = next((s["state"]["messages"] for s in streams if s["name"] == STREAM), 0)
        return f"it has {count:,} of the leader's {wanted:,} messages" if count < wanted else ""
    return ""


def monitored(path: str) -> dict[str, Any]:
    """Read this server's monitoring port, if it has one. Clients may not ask for such facts."""
    plain = http.client.HTTPConnection(OWN, MONITOR_PORT, TIMEOUT)
    secure = http.client.HTTPSConnection(OWN, MONITOR_PORT, timeout=TIMEOUT, context=tls_context())
    for monitor in (plain, secure):
        with contextlib.suppress(OSError, ValueError, http.client.HTTPException):
            monitor.request("GET", path, headers={"Connection": "close"})
            return dict(json.load(monitor.getresponse()))
    return {}


def sync_interval(config: dict[str, Any]) -> str:
    if config.get("sync_always"):
        return "always"
    return f"{config['sync_interval'] / 10**9:g}s" if "sync_interval" in config else "unknown"


async def status_of(connection: Connection) -> dict[str, Any]:
    has_joined = True
    try:
        await connection.request("$JS.API.INFO")
    except (errors.TimeoutError, errors.NoRespondersError, Refused) as error:
        is_excluded = isinstance(error, Refused) and error.code == NOT_ENABLED_FOR_ACCOUNT
        if is_excluded or "permissions violation" in connection.complaint.lower():
            return {"role": "denied", "error": connection.complaint or str(error)}
        has_joined = False
    config = monitored("/varz").get("jetstream", {}).get("config", {})
    chosen = {"num_replicas": REPLICAS} if REPLICAS else {}
    return {
        "role": "peer",
        "replicates": has_joined,
        "lineage": connection.server.get("cluster", ""),
        "directory": config.get("store_dir", ""),
        "settings": {"sync_interval": sync_interval(config), "storage": STORAGE, **chosen},
    }


async def execute(connection: Connection, f: str, value: Any) -> dict[str, Any]:
    result: Any = None
    match f:
        case "add":
            await connection.request(STREAM, value)
        case "read":
            result = await consume(connection)
        case "setup":
            await create(connection, value)
        case "leader":
            result = await leads(connection)
        case "in-sync":
            if problem := await why_behind(connection):
                return {"type": "fail", "error": problem}
        case "status":
            result = await status_of(connection)
        case "drop":
            await drop(connection)
        case _:
            sys.exit(f"unknown operation {f!r}")
    return {"type": "ok", "value": result}


def answer_for(f: str, error: Exception, complaint: str, *, sent: bool) -> dict[str, Any]:
    text = complaint or str(error) or "timeout"
    if f == "status" and re.search("(?i)authorization violation|authentication", text):
        return {"type": "ok", "value": {"role": "denied", "error": text}}
    if isinstance(error, Refused) and error.code == STREAM_NOT_FOUND and f != "add":
        return {"type": "gone", "error": text}
    if f == "leader":  # a server that hangs may still lead
        return {"type": "info" if isinstance(error, TimeoutError) else "fail", "error": text}
    # Only a message that no server subscribes to has certainly not been stored.
    may_be_stored = f == "add" and sent and not isinstance(error, errors.NoRespondersError)
    return {"type": "info" if may_be_stored else "fail", "error": text}


async def main() -> None:
    if REPLICAS not in ("", *map(str, range(1, REPLICAS_MAX + 1))):
        sys.exit(f"CLIENT_REPLICAS is {REPLICAS!r}, but must be from 1 to {REPLICAS_MAX}")
    if STORAGE not in ("file", "memory"):
        sys.exit(f"CLIENT_STORAGE is {STORAGE!r}, but must be file or memory")
    connection = Connection()
    while line := await asyncio.to_thread(sys.stdin.readline):
        operation = json.loads(line)
        f = operation["f"]
        sent = False
        try:
            if not connection.client.is_connected:
                await connection.close()
                connection = Connection()
                is_own = DIRECT or f in OF_OWN_SERVER
                address = (OWN, MEMBER_PORT) if is_own else (random.choice(HOSTS), PORT)
                await connection.open(*address)
            sent = True
            answer = await execute(connection, f, operation.get("value"))
        except ERRORS as error:
            answer = answer_for(f, error, connection.complaint, sent=sent)
            await connection.close()
        if ANEW:
            await connection.close()
        print(json.dumps(answer), flush=True)
    await connection.close()


if __name__ == "__main__":
    asyncio.run(main())
