"""A MongoDB client for `k8slite chaos run`. Requires `pip install pymongo`.

The driver finds the primary of a replica set from any member. Writes use the server's default write
concern, unless CLIENT_WRITE_CONCERN is set, and reads are linearizable. The driver's retries are
off, so that each answer describes one attempt. Any error but a conflict ends the connection.
"""

import contextlib
import datetime
import json
import os
import socket
import sys
import tempfile
import threading
import time
import uuid
from pathlib import Path
from typing import Any

import pymongo
from pymongo import errors, monitoring
from pymongo.read_concern import ReadConcern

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
HOSTS = ENV.get("CLIENT_HOST", ",".join(PODS)).split(",")
PORT = ENV.get("CLIENT_PORT", "27017")
MEMBER_PORT = ENV.get("CLIENT_MEMBER_PORT", PORT)
TLS = is_on("CLIENT_TLS", default=bool(ENV.get("CLIENT_TLS_CERT")))
USER = ENV.get("CLIENT_USER") or ("root" if ENV.get("CLIENT_PASSWORD") else "")
DATABASE = ENV.get("CLIENT_DATABASE", "k8slite")
AUTH_SOURCES = list(dict.fromkeys(["admin", DATABASE]))  # the one that has worked comes first
CONCERN = ENV.get("CLIENT_WRITE_CONCERN", "")
TIMEOUT = float(ENV.get("CLIENT_TIMEOUT", 1))
LEASE = int(ENV.get("CLIENT_LEASE", 5))
COLLECTION = ENV.get("K8SLITE_LOAD", "").replace("$", "_")
OWNER = uuid.uuid4().hex
LONG_AGO = datetime.datetime.fromtimestamp(0, datetime.UTC)
LATE = {"type": "info", "error": "the answer took more than half of the lock's lease"}
NOT_HELD = {"type": "info", "error": "this client did not hold the lock any more"}

UNAUTHORIZED = 13
AUTHENTICATION_FAILED = 18
NAMESPACE_EXISTS = 48
WRITE_CONFLICT = 112
NOT_WRITABLE_PRIMARY = 10107
ACQUIRE = [
    {"$set": {"granted": {"$lt": [{"$ifNull": ["$expires", LONG_AGO]}, "$$NOW"]}}},
    {
        "$set": {
            "value": {"$add": [{"$ifNull": ["$value", 0]}, {"$toInt": "$granted"}]},
            "owner": {"$cond": ["$granted", OWNER, "$owner"]},
            "expires": {"$cond": ["$granted", {"$add": ["$$NOW", LEASE * 1000]}, "$expires"]},
        }
    },
]
ERRORS = (errors.PyMongoError, OSError)


class NotCommitted(errors.PyMongoError):
    """A transaction has failed before its commit was sent."""


class MaybeCommitted(errors.PyMongoError):
    """A commit has failed. The driver always tries twice, and reports only the second attempt."""


class LastServer(monitoring.CommandListener):
    """Notes which member answered, since the driver chooses one for each command."""

    host = ""

    def started(self, event: Any) -> None:
        pass

    def succeeded(self, event: Any) -> None:
        self.host = event.connection_id[0]

    def failed(self, event: Any) -> None:
        pass


def certificate_file() -> str | None:
    """The driver wants the certificate and its key in one file. It gets one without a name."""
    values = [ENV.get(name, "") for name in ("CLIENT_TLS_CERT", "CLIENT_TLS_KEY")]
    if not values[0]:
        return None
    with tempfile.TemporaryFile("w") as file:
        for value in filter(None, values):
            print(value if "-----BEGIN" in value else Path(value).read_text(), file=file)
        return f"/proc/self/fd/{os.dup(file.fileno())}"


CERTIFICATE = certificate_file()


def close(client: Any) -> None:
    """Close in the background, because the driver first looks for a server to end its sessions."""
    if client is not None:
        threading.Thread(target=client.close, daemon=True).start()


def open_to(addresses: list[str], port: str, user: str = USER, **options: Any) -> Any:
    """Return a client that has logged in, with a user of `admin` or of its own database."""
    limit = max(1, int(TIMEOUT * 1000))
    options |= dict.fromkeys(("connectTimeoutMS", "socketTimeoutMS"), limit)
    options |= {"serverSelectionTimeoutMS": limit, "retryWrites": False, "retryReads": False}
    if CONCERN:
        options["w"] = int(CONCERN) if CONCERN.isdecimal() else CONCERN
    if TLS:  # certificates do not name the addresses of pods, so the server is not verified
        options |= {"tls": True, "tlsInsecure": True, "tlsCertificateKeyFile": CERTIFICATE}
    seeds = [f"[{address}]" if ":" in address else address for address in addresses]
    for source in list(AUTH_SOURCES):
        if user:
            options |= {"username": user, "password": ENV.get("CLIENT_PASSWORD", "")}
            options["authSource"] = source
        client: Any = pymongo.MongoClient(seeds, int(port), **options)
        try:
            client.admin.command("ping")
        except ValueError as error:  # the driver rejects an empty or unprintable password
            close(client)
            raise errors.OperationFailure(
                str(error), details={"code": AUTHENTICATION_FAILED}
            ) from None
        except errors.PyMongoError as error:
            close(client)
            if code_of(error) != AUTHENTICATION_FAILED or source == AUTH_SOURCES[-1]:
                raise
        else:
            AUTH_SOURCES.sort(key=source.__ne__)
            break
    return client


def addresses_of(hosts: list[str]) -> list[str]:
    """Resolve a headless Service to all its members, as a connection string would list them."""
    found = []
    problem = None
    for host in hosts:
        try:
            found += [str(info[4][0]) for info in socket.getaddrinfo(host, None)]
        except OSError as error:
            problem = OSError(f"{host}: {error}")
    if problem and not found:
        raise problem
    return list(dict.fromkeys(found))


class Connection:
    """A client of the database, and the load's collection."""

    def __init__(self) -> None:
        self.last = LastServer()
        addresses = [ENV["K8SLITE_POD_IP"]] if DIRECT else addresses_of(HOSTS)
        port = MEMBER_PORT if DIRECT else PORT
        self.client = open_to(addresses, port, directConnection=DIRECT, event_listeners=[self.last])
        self.writing = self.client[DATABASE][COLLECTION]
        self.reading = self.writing
        if not (servers := self.client.topology_description.known_servers):
            close(self.client)
            raise errors.AutoReconnect("the server has just become unreachable")
        if servers[0].replica_set_name:
            self.reading = self.writing.with_options(read_concern=ReadConcern("linearizable"))
        self.has_collection = False


def transact(connection: Connection, steps: list[list[Any]]) -> dict[str, Any]:
    """Run appends and reads as one transaction, with snapshot isolation."""
    is_committing = False
    try:
        with connection.client.start_session() as session:
            if not connection.has_collection:  # such a transaction cannot create it
                create_collection(connection.client)
                connection.has_collection = True
            session.start_transaction(ReadConcern("snapshot"))
            done = [run_step(connection.writing, session, *step) for step in steps]
            is_committing = True
            session.commit_transaction()
    except errors.PyMongoError as error:
        if is_committing:
            raise MaybeCommitted(describe(error)) from None
        if code_of(error) == WRITE_CONFLICT:  # the connection stays in use
            return {"type": "fail", "error": describe(error)}
        raise NotCommitted(describe(error)) from None
    return {"type": "ok", "value": done}


def run_step(collection: Any, session: Any, f: str, key: Any, value: Any) -> list[Any]:
    wanted = {"_id": json.dumps(key)}
    if f == "r":
        found = collection.find_one(wanted, session=session)
        return [f, key, found["value"] if found else []]
    collection.update_one(wanted, {"$push": {"value": value}}, True, session=session)
    return [f, key, value]


def create_collection(client: Any) -> None:
    try:
        client[DATABASE].command("create", COLLECTION)
    except errors.OperationFailure as error:
        if error.code != NAMESPACE_EXISTS:
            raise


def execute(connection: Connection, operation: dict[str, Any]) -> dict[str, Any]:
    collection = connection.writing
    wanted = {"_id": json.dumps(operation.get("key"))}
    f = operation["f"]
    value: Any = operation.get("value")
    result: Any = None
    began = time.monotonic()
    match f:
        case "add" | "enqueue":
            collection.insert_one({"value": value})
            result = connection.last.host if f == "add" and NAMES_SERVER else None
        case "read" if ENV["K8SLITE_WORKLOAD"] == "set":
            result = values_in(connection.reading)
        case "read":
            result = (connection.reading.find_one(wanted) or {}).get("value")
        case "write":
            collection.update_one(wanted, {"$set": {"value": value}}, upsert=True)
        case "cas":
            update = {"$set": {"value": value[1]}}
            if not collection.update_one({**wanted, "value": value[0]}, update).matched_count:
                return {"type": "fail"}
        case "dequeue":
            result = (collection.find_one_and_delete({}) or {}).get("value")
        case "acquire":
            lock = collection.find_one_and_update(
                wanted, ACQUIRE, upsert=True, return_document=True
            )
            if not lock["granted"]:
                return {"type": "fail"}
            if time.monotonic() - began > LEASE / 2:
                return LATE
            result = lock["value"]
        case "release":
            held = {**wanted, "owner": OWNER, "$expr": {"$gte": ["$expires", "$$NOW"]}}
            if not collection.update_one(held, {"$set": {"expires": LONG_AGO}}).matched_count:
                return NOT_HELD
        case "drop":
            collection.drop()
        case "txn":
            return transact(connection, value)
        case _:
            sys.exit(f"unknown operation {f!r}")
    return {"type": "ok", "value": result}


def values_in(collection: Any) -> list[Any]:
    """Read in one batch, since a read concern is checked only for the first."""
    return [document["value"] for document in collection.find({}, {"_id": 0}, batch_size=2**30)]


def code_of(error: Exception) -> Any:
    details = getattr(error, "details", None)
    return details.get("code") if isinstance(details, dict) else None


def is_refusal(error: Exception) -> bool:
    """Whether the write has certainly not happened. It has if only its write concern failed."""
    if isinstance(error, NotCommitted | errors.ServerSelectionTimeoutError):
        return True
    details = getattr(error, "details", None)
    is_rejected = isinstance(details, dict) and details.get("ok") == 0
    if not is_rejected or "writeConcernError" in str(details):
        return False
    return code_of(error) in (NOT_WRITABLE_PRIMARY, UNAUTHORIZED)


def describe(error: Exception) -> str:
    """Leave out the driver's dump of the reply, the topology and its timeouts."""
    text = str(error)
    for dump in (", full error: ", " (configured timeouts: ", ", Timeout: "):
        text = text.partition(dump)[0]
    return text


def open_member(user: str = USER) -> Any:
    options = {"directConnection": True, "readPreference": "nearest"}
    return open_to([ENV["K8SLITE_POD_IP"]], MEMBER_PORT, user, **options)


def denial_for(error: Exception) -> dict[str, Any]:
    """Answer `status` after a refused login, which does not always mean that it is wrong."""
    hello = {}
    with contextlib.suppress(*ERRORS), open_member(user="") as client:
        hello = client.admin.command("isMaster")
    if hello.get("arbiterOnly"):  # it stores no users
        return {"type": "ok", "value": {"role": "witness"}}
    if hello.get("isreplicaset") or ("setName" in hello and "primary" not in hello):
        return {"type": "fail", "error": "the replica set has no primary, and maybe no users yet"}
    return {"type": "ok", "value": {"role": "denied", "error": describe(error)}}


def read_member(client: Any) -> list[Any]:
    return values_in(client[DATABASE][COLLECTION].with_options(read_concern=ReadConcern("local")))


def optional(client: Any, command: str) -> Any:
    """Return the reply to a command, or {} if the user or the server's state does not allow it."""
    with contextlib.suppress(errors.OperationFailure, errors.NotPrimaryError):
        return client.admin.command(command)
    return {}


def writable_databases(client: Any) -> list[str]:
    """Where this login may write. Raises OperationFailure if the server needs a login."""
    if not USER:
        try:
            client[DATABASE][COLLECTION].find_one()
        except (errors.OperationFailure, errors.NotPrimaryError) as error:
            if code_of(error) == UNAUTHORIZED:
                raise
        return [DATABASE]
    status = client.admin.command("connectionStatus", showPrivileges=True)
    names = {
        privilege["resource"].get("db") or DATABASE
        for privilege in status["authInfo"]["authenticatedUserPrivileges"]
        if {"insert", "anyAction"} & set(privilege["actions"])
        if privilege["resource"].get("collection") == "" or "anyResource" in privilege["resource"]
    }
    if DATABASE in names or "CLIENT_DATABASE" in ENV:
        return sorted(names & {DATABASE})
    return sorted(names - {"admin", "config", "local"})


def settings_of(client: Any, hello: dict[str, Any]) -> dict[str, str]:
    if "setName" not in hello:
        return {"w": CONCERN or "1"}
    settings = {"replicaSet": hello["setName"]}
    if CONCERN:
        settings["w"] = CONCERN
    elif defaults := optional(client, "getDefaultRWConcern"):
        settings["defaultWriteConcern"] = str(defaults.get("defaultWriteConcern", {}).get("w", 1))
    else:
        settings["defaultWriteConcern"] = "unknown"
    if config := optional(client, "replSetGetConfig").get("config"):
        settings["electionTimeoutMillis"] = str(config["settings"]["electionTimeoutMillis"])
        journals = config.get("writeConcernMajorityJournalDefault", True)
        settings["writeConcernMajorityJournalDefault"] = json.dumps(journals)
    return settings


def status_of(client: Any) -> dict[str, Any]:
    hello = client.admin.command("isMaster")
    if hello.get("arbiterOnly"):
        return {"role": "witness"}
    if not (databases := writable_databases(client)):
        return {"role": "denied", "error": f"the user may not write to the database {DATABASE}"}
    storage = optional(client, "getCmdLineOpts").get("parsed", {}).get("storage")
    return {
        "role": "primary" if hello["ismaster"] else "replica",
        "replicates": hello["ismaster"] or bool(hello.get("secondary") and "primary" in hello),
        "source": "" if hello["ismaster"] else hello.get("primary", "").rpartition(":")[0],
        "lineage": hello.get("setName", ""),
        "sharded": hello.get("msg") == "isdbgrid" or "configsvr" in hello,
        "databases": databases,
        "directory": (storage or {}).get("dbPath", ""),
        "settings": settings_of(client, hello),
    }


INSPECTIONS = {"status": status_of, "read-member": read_member}


def inspect(client: Any, f: str) -> tuple[Any, dict[str, Any]]:
    """Ask the server in this pod, whatever its role. Returns the client and the answer."""
    began = time.monotonic()
    try:
        if client is None:
            # The driver would wait out its timeout for a closed port, as for a server that hangs.
            socket.create_connection((ENV["K8SLITE_POD_IP"], int(MEMBER_PORT)), TIMEOUT).close()
            client = open_member()
        return client, {"type": "ok", "value": INSPECTIONS[f](client)}
    except ERRORS as error:
        close(client)
        if f == "status" and code_of(error) in (UNAUTHORIZED, AUTHENTICATION_FAILED):
            return None, denial_for(error)
        is_silent = time.monotonic() - began > TIMEOUT / 2  # a slow server may still be primary
        return None, {"type": "info" if is_silent else "fail", "error": describe(error)}


def main() -> None:
    if CONCERN not in ("", "majority") and not (CONCERN.isdecimal() and int(CONCERN)):
        sys.exit(f"CLIENT_WRITE_CONCERN is {CONCERN!r}, but must be majority, or 1 or more")
    # No server is verified, yet each new client would spend 100 ms on loading the system's CAs.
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
            connection = connection or Connection()
            sent = True
            answer = execute(connection, operation)
        except ERRORS as error:
            # A request that was sent may still take effect. A lock is released by its expiry too.
            harmless = not sent or operation["f"] == "read" or is_refusal(error)
            kind = "fail" if harmless and operation["f"] != "release" else "info"
            answer = {"type": kind, "error": describe(error)}
            # The driver never resolves its seeds again. It also keeps a connection that it opened
            # while a member changed its role, and refuses all transactions on it.
            if connection:
                close(connection.client)
                connection = None
        if ANEW and connection:
            close(connection.client)
            connection = None
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
