"""A Redis client for `k8slite chaos run`. Requires `pip install redis`.

It uses the first primary that it finds, beginning with its own pod. With the argument --sentinel,
it asks the Sentinels in that order. It uses a bare connection, since `redis.Redis` repeats a
command after an error, and one operation could then take effect twice.
"""

import contextlib
import json
import os
import sys
import tempfile
import time
import uuid
from typing import Any

import redis

ENV = os.environ


def is_on(name: str, default: bool = False) -> bool:
    """Read a switch. An unknown spelling must not pass for off, which may mean plain text."""
    value = ENV.get(name, "").strip().lower()
    if value not in ("", "1", "true", "yes", "on", "0", "false", "no", "off"):
        sys.exit(f"{name} is {value!r}, but must be true or false")
    return value in ("1", "true", "yes", "on") if value else default


PODS = dict.fromkeys([ENV["K8SLITE_POD_IP"], *ENV["K8SLITE_POD_IPS"].split(",")])
DIRECT = "K8SLITE_DIRECT" in ENV  # it then uses only the server in its own pod
ANEW = "K8SLITE_ANEW" in ENV  # it then opens a new connection for each operation
NAMES_SERVER = "K8SLITE_NAME_SERVER" in ENV  # an add then returns the server that took it
HOSTS = [ENV["K8SLITE_POD_IP"]] if DIRECT else ENV.get("CLIENT_HOST", ",".join(PODS)).split(",")
SENTINEL = is_on("CLIENT_SENTINEL", default="--sentinel" in sys.argv)
TLS = is_on("CLIENT_TLS", default=bool(ENV.get("CLIENT_TLS_CERT")))
OWN_POD = ("0.0.0.0", "::", "127.0.0.1", "::1", "localhost")
PORT = ENV.get("CLIENT_PORT", "26379" if SENTINEL else "6379")
MEMBER_PORT = ENV.get("CLIENT_MEMBER_PORT", "6379" if SENTINEL else PORT)
LOGIN = {"username": ENV.get("CLIENT_USER"), "password": ENV.get("CLIENT_PASSWORD")}
DATABASE = int(ENV.get("CLIENT_DATABASE", 0))
SETTINGS = (
    "appendonly", "appendfsync", "no-appendfsync-on-rewrite", "save", "min-replicas-to-write",
    "min-replicas-max-lag", "repl-ping-replica-period", "repl-timeout",
)  # fmt: skip
TIMEOUT = float(ENV.get("CLIENT_TIMEOUT", 1))
LEASE = int(ENV.get("CLIENT_LEASE", 5))
REPLICAS = int(ENV.get("CLIENT_REPLICAS", 0))
OWNER = uuid.uuid4().hex
LATE = {"type": "info", "error": "the answer took more than half of the lock's lease"}
NOT_HELD = {"type": "info", "error": "this client did not hold the lock any more"}

CAS = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('set', KEYS[1], ARGV[2])"
ACQUIRE = "return redis.call('set', KEYS[1], ARGV[1], 'nx', 'ex', ARGV[2]) and redis.call('incr', KEYS[2])"  # noqa: E501
RELEASE = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1])"


def pem_file(name: str) -> str | None:
    """The file that a variable names. PEM text in the variable gets a file without a name."""
    value = ENV.get(name, "")
    if "-----BEGIN" not in value:
        return value or None
    with tempfile.TemporaryFile("w") as file:
        file.write(value)
        return f"/proc/self/fd/{os.dup(file.fileno())}"


CERTIFICATE = pem_file("CLIENT_TLS_CERT")
KEY = pem_file("CLIENT_TLS_KEY")


def call(connection: Any, *command: Any) -> Any:
    connection.send_command(*command)
    return connection.read_response()


def open_to(host: str, port: str, /, **login: Any) -> Any:
    limits = {"socket_timeout": TIMEOUT, "socket_connect_timeout": TIMEOUT}
    kind: Any = redis.SSLConnection if TLS else redis.Connection  # they have no type annotations
    if TLS:  # certificates do not name the addresses of pods, so the server is not verified
        login |= {"ssl_certfile": CERTIFICATE, "ssl_keyfile": KEY}
        login |= {"ssl_cert_reqs": "none", "ssl_check_hostname": False}
    return kind(host=host, port=int(port), protocol=2, decode_responses=True, **limits, **login)


def ask_sentinel(host: str) -> Any:
    name = ENV.get("CLIENT_MASTER", "mymaster")
    password = ENV.get("CLIENT_SENTINEL_PASSWORD")
    sentinel = open_to(host, PORT, username=ENV.get("CLIENT_SENTINEL_USER"), password=password)
    address = call(sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", name)
    if not address:
        raise redis.RedisError(f"the Sentinel at {host} knows no {name!r}: set CLIENT_MASTER")
    # A new Sentinel may monitor a placeholder. Only this client has a server at that address.
    if address[0] in OWN_POD and address[0] not in (host, *PODS):
        raise redis.RedisError(f"the Sentinel at {host} names {address[0]} as the primary")
    return address


def role_of(connection: Any) -> Any:
    try:
        return call(connection, "ROLE")[0]
    except redis.exceptions.NoPermissionError:  # ROLE is in @dangerous, and HELLO is open to all
        return pairs(call(connection, "HELLO", 2))["role"]


def address_of(connection: Any) -> str:
    """The server's own end of the connection, or "" before Redis 6.2."""
    with contextlib.suppress(redis.ResponseError):
        address: str = call(connection, "CLIENT", "INFO").partition("laddr=")[2].split(" ")[0]
        return address.rpartition(":")[0].strip("[]")
    return ""


def connect() -> Any:
    problems = []
    for host in HOSTS:
        try:
            own = (host, MEMBER_PORT if DIRECT else PORT)
            address = ask_sentinel(host) if SENTINEL and not DIRECT else own
            connection = open_to(*address, db=DATABASE, **LOGIN)
            if role_of(connection) == "master":
                connection.server = (address_of(connection) or address[0]) if NAMES_SERVER else None
                return connection
            problems.append(f"{address[0]} is a replica")
        except redis.RedisError as error:
            problems.append(str(error))
    raise redis.ConnectionError("; ".join(dict.fromkeys(problems)))


def transact(connection: Any, steps: list[list[Any]]) -> dict[str, Any]:
    """Run the appends and reads of a transaction between MULTI and EXEC."""
    try:
        call(connection, "MULTI")
        for f, key, value in steps:
            name = f"{ENV['K8SLITE_LOAD']}:{key}"
            call(connection, *(("LRANGE", name, 0, -1) if f == "r" else ("RPUSH", name, value)))
    except redis.RedisError as error:
        raise redis.exceptions.ExecAbortError(str(error)) from None  # nothing runs without EXEC
    replies = call(connection, "EXEC")
    if errors := [each for each in replies if isinstance(each, Exception)]:
        return {"type": "info", "error": str(errors[0])}  # Redis has run the other commands
    done = [
        [f, key, [json.loads(each) for each in reply] if f == "r" else value]
        for (f, key, value), reply in zip(steps, replies, strict=True)
    ]
    return {"type": "ok", "value": done}


def execute(connection: Any, operation: dict[str, Any]) -> dict[str, Any]:
    key = f"{ENV['K8SLITE_LOAD']}:{operation.get('key')}"
    f = operation["f"]
    value = operation.get("value")
    result = None
    match f:
        case "add":
            call(connection, "SADD", key, json.dumps(value))
            result = connection.server
        case "read" if ENV["K8SLITE_WORKLOAD"] == "set":
            result = [json.loads(each) for each in call(connection, "SMEMBERS", key)]
        case "read":
            result = json.loads(call(connection, "GET", key) or "null")
        case "write":
            call(connection, "SET", key, json.dumps(value))
        case "cas":
            if not call(connection, "EVAL", CAS, 1, key, *map(json.dumps, operation["value"])):
                return {"type": "fail"}
        case "enqueue":
            call(connection, "RPUSH", key, json.dumps(value))
        case "dequeue":
            result = json.loads(call(connection, "LPOP", key) or "null")
        case "acquire":
            result = call(connection, "EVAL", ACQUIRE, 2, key, f"{key}:token", OWNER, LEASE)
            if result is None:
                return {"type": "fail"}
        case "release":
            if not call(connection, "EVAL", RELEASE, 1, key, OWNER):
                return NOT_HELD
        case "drop":
            call(connection, "DEL", key)
        case "txn":
            return transact(connection, operation["value"])
        case _:
            sys.exit(f"unknown operation {f!r}")
    return {"type": "ok", "value": result}


def perform(connection: Any, operation: dict[str, Any]) -> dict[str, Any]:
    began = time.monotonic()
    answer = execute(connection, operation)
    if answer["type"] != "ok":
        return answer
    if REPLICAS and operation["f"] != "read":
        try:
            copies = call(connection, "WAIT", REPLICAS, max(1, int(TIMEOUT * 500)))
        except redis.RedisError as error:  # the write has happened, so this is never a refusal
            raise redis.RedisError(f"WAIT after the write: {error}") from None
        if copies < REPLICAS:
            return {"type": "info", "error": f"{copies} of {REPLICAS} replicas have the write"}
    is_late = operation["f"] == "acquire" and time.monotonic() - began > LEASE / 2
    return LATE if is_late else answer


def is_refusal(error: Exception) -> bool:
    """Whether Redis says that it has not run the command. Other errors may be a proxy's."""
    states = (redis.ReadOnlyError, redis.BusyLoadingError, redis.OutOfMemoryError)
    rules = (redis.exceptions.NoPermissionError, redis.exceptions.ExecAbortError)
    return isinstance(error, states + rules) or str(error).startswith(("NOREPLICAS", "MISCONF"))


def open_member() -> Any:
    return open_to(ENV["K8SLITE_POD_IP"], MEMBER_PORT, **LOGIN)


def read_member(connection: Any) -> list[Any]:
    if DATABASE:  # not when connecting, because a Sentinel has no databases
        call(connection, "SELECT", DATABASE)
    return [
        json.loads(text) for text in call(connection, "SMEMBERS", f"{ENV['K8SLITE_LOAD']}:None")
    ]


def pairs(words: list[str]) -> dict[str, str]:
    return dict(zip(words[::2], words[1::2], strict=True))


def info_of(connection: Any) -> dict[str, str]:
    try:
        lines = call(connection, "INFO").splitlines()
    except redis.ResponseError as error:  # INFO is in @dangerous, and may have been renamed
        if not isinstance(error, redis.exceptions.NoPermissionError) and "unknown" not in str(
            error
        ):
            raise
        facts = pairs(call(connection, "HELLO", 2))
        return {"redis_mode": facts["mode"], "role": facts.get("role", "")}
    return dict(line.split(":", 1) for line in lines if ":" in line)


def settings_of(connection: Any, info: dict[str, str]) -> dict[str, str]:
    settings = dict.fromkeys(SETTINGS, "unknown")
    if REPLICAS:
        settings["WAIT"] = str(REPLICAS)
    if "aof_enabled" in info:
        settings["appendonly"] = "yes" if info["aof_enabled"] == "1" else "no"
    if "connected_slaves" in info and "min_slaves_good_slaves" not in info:
        settings["min-replicas-to-write"] = "0"
    with contextlib.suppress(redis.ResponseError):  # many charts disable CONFIG
        for name in (*SETTINGS, "dir"):
            settings |= pairs(call(connection, "CONFIG", "GET", name))
    return settings


def status_of(connection: Any) -> dict[str, Any]:
    info = info_of(connection)
    mode = info.get("redis_mode") or info.get("server_mode")
    if mode == "sentinel":
        groups = [pairs(group) for group in call(connection, "SENTINEL", "MASTERS")]
        return {"role": "monitor", "groups": groups}
    settings = settings_of(connection, info)
    return {
        "role": "primary" if info.get("role") == "master" else "replica",
        "address": address_of(connection),
        "replicates": info.get("master_link_status", "up") == "up",
        "source": info.get("master_host", ""),
        "lineage": info.get("master_replid", ""),
        "sharded": mode == "cluster",
        "directory": settings.pop("dir", ""),
        "settings": settings,
    }


def is_denial(error: Exception) -> bool:
    return isinstance(error, redis.AuthenticationError | redis.exceptions.NoPermissionError)


INSPECTIONS = {"status": status_of, "read-member": read_member}


def inspect(connection: Any, f: str) -> tuple[Any, dict[str, Any]]:
    """Ask the server in this pod, whatever its role. Returns the connection and the answer."""
    began = time.monotonic()
    try:
        connection = connection or open_member()
        return connection, {"type": "ok", "value": INSPECTIONS[f](connection)}
    except redis.RedisError as error:
        if connection:
            connection.disconnect()
        if f == "status" and is_denial(error):
            return None, {"type": "ok", "value": {"role": "denied", "error": str(error)}}
        is_silent = time.monotonic() - began > TIMEOUT / 2  # a slow server may still be primary
        return None, {"type": "info" if is_silent else "fail", "error": str(error)}


def main() -> None:
    # No server is verified, yet each new connection would spend 100 ms on loading the system's CAs.
    ENV["SSL_CERT_FILE"] = os.devnull
    connection = member = None
    for line in sys.stdin:
        operation = json.loads(line)
        if operation["f"] in INSPECTIONS:
            member, answer = inspect(member, operation["f"])
            print(json.dumps(answer), flush=True)
            continue
        sent = False
        try:
            connection = connection or connect()
            sent = True
            answer = perform(connection, operation)
        except redis.RedisError as error:
            # A request that was sent may still take effect. A lock is released by its expiry too.
            harmless = not sent or operation["f"] == "read" or is_refusal(error)
            kind = "fail" if harmless and operation["f"] != "release" else "info"
            answer = {"type": kind, "error": str(error)}
            if connection:
                connection.disconnect()
            connection = None
        if ANEW and connection:
            connection.disconnect()
            connection = None
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
