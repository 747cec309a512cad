"""A PostgreSQL client for `k8slite chaos run`. Requires `pip install psycopg2-binary`.

It uses the first server that accepts writes, beginning with its own pod. Each operation but a
transaction is one statement on a table that is named after the load. No statement is ever
cancelled: one that waits for a synchronous standby would then report success.
"""

import contextlib
import json
import math
import os
import sys
import time
import uuid
from typing import Any

import psycopg2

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
PORT = ENV.get("CLIENT_PORT", ENV.get("PGPORT", "5432"))
MEMBER_PORT = ENV.get("CLIENT_MEMBER_PORT", PORT)
if is_on("CLIENT_TLS") and not ENV.get("PGSSLMODE", "").startswith("verify-"):
    ENV["PGSSLMODE"] = "require"
TIMEOUT = float(ENV.get("CLIENT_TIMEOUT", 1))
LEASE = int(ENV.get("CLIENT_LEASE", 5))
TABLE = '"' + ENV["K8SLITE_LOAD"].replace('"', '""').replace("%", "_") + '"'
OWNER = uuid.uuid4().hex
LATE = {"type": "info", "error": "the answer took more than half of the lock's lease"}
NOT_HELD = {"type": "info", "error": "this client did not hold the lock any more"}
ISOLATION = ENV.get("CLIENT_ISOLATION") or ENV.get("K8SLITE_ISOLATION", "serializable")
LEVELS = {
    "read-uncommitted": "READ UNCOMMITTED",
    "read-committed": "READ COMMITTED",
    "repeatable-read": "REPEATABLE READ",
    "snapshot-isolation": "REPEATABLE READ",
    "serializable": "SERIALIZABLE",
    "strict-serializable": "SERIALIZABLE",
}
LEVEL = LEVELS.get(
    ISOLATION.lower().replace(" ", "-").removeprefix("strong-").removeprefix("session-")
)
CONFLICTS = ("40001", "40P01", "55P03")  # a serialization failure, a deadlock, a lock's timeout

# Without the lock, two clients that create the table at once collide.
CREATE = f"""SET client_min_messages = warning;
    SELECT pg_advisory_xact_lock(0); CREATE TABLE IF NOT EXISTS {TABLE}
    (id bigserial PRIMARY KEY, key text UNIQUE, value jsonb, owner text, expires timestamptz)"""
SERVER = " RETURNING host(inet_server_addr())"
STATEMENTS = {
    "add": f"INSERT INTO {TABLE} (value) VALUES (%(value)s){SERVER if NAMES_SERVER else ''}",
    "read all": f"SELECT value FROM {TABLE}",
    "read": f"SELECT value FROM {TABLE} WHERE key = %(key)s",
    "write": f"""INSERT INTO {TABLE} (key, value) VALUES (%(key)s, %(value)s)
        ON CONFLICT (key) DO UPDATE SET value = excluded.value""",
    "cas": f"""UPDATE {TABLE} SET value = %(value)s::jsonb -> 1
        WHERE key = %(key)s AND value = %(value)s::jsonb -> 0""",
    "enqueue": f"INSERT INTO {TABLE} (value) VALUES (%(value)s)",
    "dequeue": f"""DELETE FROM {TABLE} WHERE id =
        (SELECT id FROM {TABLE} ORDER BY id LIMIT 1 FOR UPDATE) RETURNING value""",
    "acquire": f"""INSERT INTO {TABLE} AS old (key, value, owner, expires)
        VALUES (%(key)s, '1', '{OWNER}', now() + interval '{LEASE} s')
        ON CONFLICT (key) DO UPDATE SET value = to_jsonb(old.value::bigint + 1),
        owner = excluded.owner, expires = excluded.expires
        WHERE old.expires < now() RETURNING value""",
    "release": f"""UPDATE {TABLE} SET expires = '-infinity'
        WHERE key = %(key)s AND owner = '{OWNER}' AND expires >= now()""",
    "drop": f"DROP TABLE {TABLE}",
    "append": f"""INSERT INTO {TABLE} AS old (key, value)
        VALUES (%(key)s, jsonb_build_array(%(value)s::jsonb))
        ON CONFLICT (key) DO UPDATE SET value = old.value || excluded.value""",
}
SETTINGS = ("synchronous_commit", "synchronous_standby_names", "fsync", "data_directory")
STATUS = f"""SELECT pg_is_in_recovery(), host(inet_server_addr()),
    EXISTS (SELECT FROM pg_stat_wal_receiver),
    EXISTS (SELECT FROM pg_extension WHERE extname = 'citus'),
    has_schema_privilege(current_schema(), 'CREATE'),
    (SELECT json_object_agg(name, setting) FROM pg_settings WHERE name IN {SETTINGS})"""
UNDEFINED_TABLE = "42P01"
INSPECTION_SECONDS = 5.0  # a smart shutdown waits for every connection, also for this one
DENIALS = ("password", "pg_hba.conf", "does not exist", "permission denied", "not permitted")


class NotCommitted(Exception):
    """A transaction has failed before its COMMIT was sent."""


def open_to(host: str, port: str, session: str) -> Any:
    connection = psycopg2.connect(
        host=host,
        port=port,
        user=ENV.get("CLIENT_USER", ENV.get("PGUSER", "postgres")),
        password=ENV.get("CLIENT_PASSWORD"),
        dbname=ENV.get("CLIENT_DATABASE", ENV.get("PGDATABASE", "postgres")),
        target_session_attrs=session,
        # These notice a server that is cut off. One that only hangs is left to the runner.
        connect_timeout=math.ceil(TIMEOUT),
        tcp_user_timeout=int(TIMEOUT * 1000),
        keepalives_idle=1,
        keepalives_interval=1,
    )
    connection.autocommit = True
    return connection


def connect() -> Any:
    hosts = ENV["K8SLITE_POD_IP"] if DIRECT else ENV.get("CLIENT_HOST", ",".join(PODS))
    # libpq would search all addresses of a headless Service, which most applications do not.
    session = "any" if ANEW and "," not in hosts else "read-write"
    connection = open_to(hosts, MEMBER_PORT if DIRECT else PORT, session)
    connection.cursor().execute(CREATE)
    return connection


def query(cursor: Any, f: str, key: Any, value: Any) -> list[Any]:
    cursor.execute(STATEMENTS[f], {"key": json.dumps(key), "value": json.dumps(value)})
    return [each for (each,) in cursor] if cursor.description else []


def transact(cursor: Any, steps: list[list[Any]]) -> dict[str, Any]:
    """Run appends and reads as one transaction. After a conflict, the connection stays in use."""
    done, is_committing = [], False
    try:
        # A client that is cut off keeps its locks, so the others must not wait for them forever.
        limit = f"SET LOCAL lock_timeout = {math.ceil(TIMEOUT * 1000)}"
        cursor.execute(f"BEGIN ISOLATION LEVEL {LEVEL}; {limit}")
        for f, key, value in steps:
            found = query(cursor, "read" if f == "r" else f, key, value)
            done.append([f, key, [*found, []][0] if f == "r" else value])
        is_committing = True
        cursor.execute("COMMIT")
    except psycopg2.Error as error:
        if error.pgcode in CONFLICTS:
            with contextlib.suppress(psycopg2.Error):  # the next operation finds it closed
                cursor.execute("ROLLBACK")
            return {"type": "fail", "error": error.diag.message_primary}
        if is_committing:
            raise
        raise NotCommitted(error) from None
    return {"type": "ok", "value": done}


def execute(cursor: Any, operation: dict[str, Any]) -> dict[str, Any]:
    f = operation["f"]
    began = time.monotonic()
    if f == "txn":
        return transact(cursor, operation["value"])
    if f == "read" and ENV["K8SLITE_WORKLOAD"] == "set":
        return {"type": "ok", "value": query(cursor, "read all", None, None)}
    if f not in STATEMENTS:
        sys.exit(f"unknown operation {f!r}")
    values = query(cursor, f, operation.get("key"), operation.get("value"))
    if f in ("cas", "acquire", "release") and cursor.rowcount == 0:
        return NOT_HELD if f == "release" else {"type": "fail"}
    if f == "acquire" and time.monotonic() - began > LEASE / 2:
        return LATE  # the lease began with the statement, and a commit can wait for a standby
    return {"type": "ok", "value": [*values, None][0]}


def perform(connection: Any, operation: dict[str, Any]) -> dict[str, Any]:
    connection.notices.clear()
    answer = execute(connection.cursor(), operation)
    # If somebody else cancels its wait for a standby, a commit succeeds with only a warning.
    if answer["type"] == "ok" and operation["f"] != "read" and connection.notices:
        return {"type": "info", "error": " ".join(connection.notices[0].split())}
    return answer


def is_refusal(error: Any) -> bool:
    """Whether the statement was rolled back: read-only, in conflict, or not allowed."""
    if isinstance(error, NotCommitted):
        return True
    return (error.pgcode or "").startswith(("25006", "42", *CONFLICTS))


def open_member() -> Any:
    return open_to(ENV["K8SLITE_POD_IP"], MEMBER_PORT, "any")


def read_member(connection: Any) -> list[Any]:
    try:
        return query(connection.cursor(), "read all", None, None)
    except psycopg2.Error as error:
        if error.pgcode != UNDEFINED_TABLE:
            raise
        return []


def optional(cursor: Any, statement: str) -> str:
    """Return the only value of a query, or "" if there is none or the user may not ask."""
    with contextlib.suppress(psycopg2.ProgrammingError):
        cursor.execute(statement)
        return str((cursor.fetchone() or [""])[0] or "")
    return ""


def status_of(connection: Any) -> dict[str, Any]:
    cursor = connection.cursor()
    cursor.execute(STATUS)
    is_standby, address, receives, is_sharded, may_create, settings = cursor.fetchone()
    if not may_create:
        return {"role": "denied", "error": "the user may not create a table"}
    return {
        "role": "replica" if is_standby else "primary",
        "address": address or "",
        "replicates": receives or not is_standby,
        "source": optional(cursor, "SELECT sender_host FROM pg_stat_wal_receiver"),
        "lineage": optional(cursor, "SELECT system_identifier FROM pg_control_system()"),
        "sharded": is_sharded,
        "directory": settings.pop("data_directory", ""),
        "settings": settings,
    }


def is_denial(error: Exception) -> bool:
    """Whether the login was refused. libpq gives no error code for a failed connection."""
    return any(words in str(error) for words in DENIALS)


def describe(error: Exception) -> str:
    return " ".join(str(error).split())


INSPECTIONS = {"status": status_of, "read-member": read_member}


def inspect(connection: Any, f: str) -> tuple[Any, dict[str, Any]]:
    """Ask the server in this pod, whatever its role. Returns the connection and the answer."""
    began = time.monotonic()
    try:
        connection = connection or open_member()
        return connection, {"type": "ok", "value": INSPECTIONS[f](connection)}
    except psycopg2.Error as error:
        if connection:
            connection.close()
        if f == "status" and is_denial(error):
            return None, {"type": "ok", "value": {"role": "denied", "error": describe(error)}}
        is_silent = time.monotonic() - began > TIMEOUT / 2  # a slow server may still be primary
        return None, {"type": "info" if is_silent else "fail", "error": describe(error)}


def closed(connection: Any) -> Any:
    """Close a connection, if there is one. Returns None to replace it."""
    if connection:
        connection.close()


def main() -> None:
    if LEVEL is None:
        sys.exit(f"CLIENT_ISOLATION is {ISOLATION!r}, but must be one of {', '.join(LEVELS)}")
    connection = member = None
    renew_at = 0.0
    for line in sys.stdin:
        operation = json.loads(line)
        if operation["f"] in INSPECTIONS:
            if time.monotonic() > renew_at:
                member = closed(member)
                renew_at = time.monotonic() + INSPECTION_SECONDS
            member, answer = inspect(member, operation["f"])
            print(json.dumps(answer), flush=True)
            continue
        sent = False
        try:
            connection = connection or connect()
            sent = True
            answer = perform(connection, operation)
        except (psycopg2.Error, NotCommitted) as error:
            # A request that was sent may still take effect. A lock is released by its expiry too.
            harmless = not sent or operation["f"] == "read" or is_refusal(error)
            kind = "fail" if harmless and operation["f"] != "release" else "info"
            answer = {"type": kind, "error": describe(error)}
            connection = closed(connection)
        if ANEW:
            connection = closed(connection)
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
