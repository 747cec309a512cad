"""An etcd client for `k8slite chaos run`. Requires `pip install etcd3gw`.

It uses only the member in its own pod, through the JSON gateway, and never repeats a request.
"""

import base64
import json
import os
import sys
import tempfile
import time
import warnings
from typing import Any

from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import Etcd3Exception

ENV = os.environ


def is_on(name: str, default: bool = False) -> bool:
    """Read a switch. An unknown spelling must not pass for off, which may mean plain text."""
    value = ENV.get(name, "").strip().lower()
    if value not in ("", "1", "true", "yes", "on", "0", "false", "no", "off"):
        sys.exit(f"{name} is {value!r}, but must be true or false")
    return value in ("1", "true", "yes", "on") if value else default


DIRECT = "K8SLITE_DIRECT" in ENV  # it then uses only the server in its own pod
ANEW = "K8SLITE_ANEW" in ENV  # it then opens a new connection for each operation
TLS = is_on("CLIENT_TLS", default=bool(ENV.get("CLIENT_TLS_CERT")))
PORT = ENV.get("CLIENT_PORT", "2379")
MEMBER_PORT = ENV.get("CLIENT_MEMBER_PORT", PORT)
TIMEOUT = float(ENV.get("CLIENT_TIMEOUT", 1))
LEASE = int(ENV.get("CLIENT_LEASE", 5))
READS = ENV.get("CLIENT_READS", "linearizable")
LEASES: list[str] = []
LATE = {"type": "info", "error": "the answer took more than half of the lock's lease"}
NOT_HELD = {"type": "info", "error": "this client did not hold the lock any more"}
# "database space exceeded" is not among these, since etcd reports it after it has applied a write.
REFUSALS = (
    "permission denied", "invalid auth token", "user name is empty", "too many requests",
    "request is too large", "too many operations in txn request", "requested lease not found",
)  # fmt: skip


class NothingWritten(Etcd3Exception):
    """A request has failed that only prepares the write of its operation."""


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


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def values(pairs: list[dict[str, str]]) -> list[Any]:
    return [json.loads(base64.b64decode(pair["value"])) for pair in pairs]


def call(etcd: Etcd3Client, path: str, **request: Any) -> Any:
    return etcd.post(etcd.get_url(path), json=request)


def prepare(etcd: Etcd3Client, path: str, **request: Any) -> Any:
    try:
        return call(etcd, path, **request)
    except (Etcd3Exception, OSError) as error:
        raise NothingWritten from error


def keys_below(name: str) -> dict[str, str]:
    return {"key": encode(f"{name}/"), "range_end": encode(f"{name}0")}


def open_member() -> Etcd3Client:
    return open_to(ENV["K8SLITE_POD_IP"], MEMBER_PORT)


def connect() -> Etcd3Client:
    return open_member() if DIRECT else open_to(ENV.get("CLIENT_HOST", ENV["K8SLITE_POD_IP"]), PORT)


def open_to(host: str, port: str) -> Etcd3Client:
    etcd = Etcd3Client(host, int(port), "https" if TLS else "http", timeout=TIMEOUT, api_path=None)
    etcd.session.verify = False  # certificates do not name the addresses of pods
    etcd.session.cert = (CERTIFICATE, KEY) if CERTIFICATE and KEY else CERTIFICATE
    etcd.session.trust_env = False  # the machine's proxy does not lead to pods
    etcd.get_url("")  # asks for the version, so a member that is down is noticed before a write
    if user := ENV.get("CLIENT_USER"):
        login = call(etcd, "/auth/authenticate", name=user, password=ENV.get("CLIENT_PASSWORD"))
        etcd.session.headers["Authorization"] = login["token"]
    return etcd


def put_if(etcd: Etcd3Client, compare: dict[str, Any], **put: Any) -> int | None:
    """The revision of the write, or None if the comparison was false."""
    compare = {"key": put["key"], "result": "EQUAL", **compare}
    done = call(etcd, "/kv/txn", compare=[compare], success=[{"request_put": put}])
    return int(done["header"]["revision"]) if done.get("succeeded") else None


def transact(etcd: Etcd3Client, steps: list[list[Any]]) -> list[list[Any]]:
    """Run appends and reads as one transaction. Each element of a list is a key of its own."""
    requests: list[dict[str, Any]] = []
    for position, (f, key, value) in enumerate(steps):
        name = f"{ENV['K8SLITE_LOAD']}/{key}"
        if f == "r":
            found = {**keys_below(name), "serializable": READS == "serializable"}
            requests.append({"request_range": found})
        else:
            put = {"key": encode(f"{name}/{value}"), "value": encode(json.dumps([position, value]))}
            requests.append({"request_put": put})
    done = []
    replies = call(etcd, "/kv/txn", success=requests)["responses"]
    for (f, key, value), reply in zip(steps, replies, strict=True):
        if f == "r":  # the appends of one transaction share a revision, so their position decides
            pairs = reply["response_range"].get("kvs", [])
            revisions = (int(pair["mod_revision"]) for pair in pairs)
            value = [each for _, (_, each) in sorted(zip(revisions, values(pairs), strict=True))]
        done.append([f, key, value])
    return done


def dequeue(etcd: Etcd3Client, name: str) -> Any:
    oldest = {"limit": 1, "sort_order": "ASCEND", "sort_target": "CREATE"}
    # Of several clients that find the same message, only one gets it from the deletion.
    while found := prepare(etcd, "/kv/range", **keys_below(name), **oldest).get("kvs"):
        taken = call(etcd, "/kv/deleterange", key=found[0]["key"], prev_kv=True)
        if "prev_kvs" in taken:
            return values(taken["prev_kvs"])[0]
    return None


def acquire(etcd: Etcd3Client, key: str) -> dict[str, Any]:
    began = time.monotonic()
    lease = prepare(etcd, "/lease/grant", TTL=LEASE)["ID"]
    token = put_if(etcd, {"target": "CREATE", "create_revision": 0}, key=key, lease=lease)
    if token is None:
        return {"type": "fail"}
    LEASES[:] = [lease]
    return LATE if time.monotonic() - began > LEASE / 2 else {"type": "ok", "value": token}


def perform(etcd: Etcd3Client, operation: dict[str, Any]) -> dict[str, Any]:
    name = f"{ENV['K8SLITE_LOAD']}/{operation.get('key')}"
    text = json.dumps(operation.get("value"))
    key = encode(name)
    serializable = READS == "serializable"
    result: Any = None
    match operation["f"]:
        case "add" | "enqueue":
            call(etcd, "/kv/put", key=encode(f"{name}/{text}"), value=encode(text))
        case "read" if ENV["K8SLITE_WORKLOAD"] == "set":
            found = call(etcd, "/kv/range", **keys_below(name), serializable=serializable)
            # Each key is put once, so a higher version shows a put that was applied twice.
            result = values([e for e in found.get("kvs", []) for _ in range(int(e["version"]))])
        case "read":
            found = call(etcd, "/kv/range", key=key, serializable=serializable)
            result = [*values(found.get("kvs", [])), None][0]
        case "write":
            call(etcd, "/kv/put", key=key, value=encode(text))
        case "cas":
            old, new = (encode(json.dumps(each)) for each in operation["value"])
            if not put_if(etcd, {"target": "VALUE", "value": old}, key=key, value=new):
                return {"type": "fail"}
        case "dequeue":
            result = dequeue(etcd, name)
        case "acquire":
            return acquire(etcd, key)
        case "release":
            if not LEASES:
                return NOT_HELD
            call(etcd, "/kv/lease/revoke", ID=LEASES.pop())
        case "drop":
            call(etcd, "/kv/deleterange", **keys_below(name))
        case "txn":
            result = transact(etcd, operation["value"])
        case f:
            sys.exit(f"unknown operation {f!r}")
    return {"type": "ok", "value": result}


def describe(error: BaseException) -> str:
    """The first cause, without the layers that the libraries put around it."""
    if error.__context__:
        return describe(error.__context__)
    return getattr(error, "detail_text", None) or str(error)


def is_refusal(error: BaseException) -> bool:
    """Whether the operation has certainly changed nothing."""
    text = describe(error)
    return isinstance(error, NothingWritten) or any(f"etcdserver: {r}" in text for r in REFUSALS)


def read_member(etcd: Etcd3Client) -> list[Any]:
    keys = keys_below(f"{ENV['K8SLITE_LOAD']}/None")
    return values(call(etcd, "/kv/range", **keys, serializable=True).get("kvs", []))


def status_of(etcd: Etcd3Client) -> dict[str, Any]:
    read_member(etcd)  # the status itself needs no login
    status = call(etcd, "/maintenance/status")
    is_leader = status.get("leader") == status["header"]["member_id"]
    return {
        "role": "primary" if is_leader else "replica",
        "replicates": "leader" in status,
        "lineage": status["header"].get("cluster_id", ""),
    }


def is_denial(error: BaseException) -> bool:
    denials = ("authentication failed", "user name is empty", "permission denied")
    return any(f"etcdserver: {words}" in describe(error) for words in denials)


INSPECTIONS = {"status": status_of, "read-member": read_member}


def inspect(connection: Any, f: str) -> tuple[Any, dict[str, Any]]:
    """Ask the server in this pod, whatever its role. Returns the connection and the answer."""
    began = time.monotonic()
    try:
        connection = connection or open_member()
        return connection, {"type": "ok", "value": INSPECTIONS[f](connection)}
    except (Etcd3Exception, OSError) as error:
        if connection:
            connection.session.close()
        if f == "status" and is_denial(error):
            return None, {"type": "ok", "value": {"role": "denied", "error": describe(error)}}
        is_silent = time.monotonic() - began > TIMEOUT / 2  # a slow server may still be primary
        return None, {"type": "info" if is_silent else "fail", "error": describe(error)}


def main() -> None:
    if READS not in ("linearizable", "serializable"):
        sys.exit(f"CLIENT_READS is {READS!r}, but must be linearizable or serializable")
    warnings.filterwarnings("ignore", "Unverified HTTPS request")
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
        except (Etcd3Exception, OSError) as error:
            # A request that was sent may still take effect. A lock is released by its expiry too.
            harmless = not sent or operation["f"] == "read" or is_refusal(error)
            kind = "fail" if harmless and operation["f"] != "release" else "info"
            answer = {"type": kind, "error": describe(error)}
            if connection:
                connection.session.close()
            connection = None
        if ANEW and connection:
            connection.session.close()
            connection = None
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
