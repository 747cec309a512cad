"""A MySQL and MariaDB client for `k8slite chaos run`. Requires `pip install PyMySQL`.

It uses the first server that is not read-only, beginning with its own pod. Each operation is one
transaction on a table that is named after the load, so only an error of COMMIT leaves a doubt.
"""

import contextlib
import json
import math
import os
import sys
import time
import uuid
from typing import Any

import pymysql
from pymysql.constants import CLIENT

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
ACCOMPANIES = DIRECT and NAMES_SERVER  # it then writes beside the clients of the endpoints
HOSTS = [ENV["K8SLITE_POD_IP"]] if DIRECT else ENV.get("CLIENT_HOST", ",".join(PODS)).split(",")
PORT = ENV.get("CLIENT_PORT", "3306")
MEMBER_PORT = ENV.get("CLIENT_MEMBER_PORT", PORT)
SKIPS_REPLICAS = DIRECT or is_on("CLIENT_SKIP_REPLICAS")
TLS = is_on("CLIENT_TLS")
if TLS and not hasattr(pymysql.connect(defer_connect=True, ssl_disabled=True), "_ssl_required"):
    sys.exit("CLIENT_TLS needs a newer PyMySQL, since this one would fall back to plain text")
TIMEOUT = float(ENV.get("CLIENT_TIMEOUT", 1))
LEASE = int(ENV.get("CLIENT_LEASE", 5))
DATABASE = "`" + ENV.get("CLIENT_DATABASE", "k8slite").replace("`", "``") + "`"
TABLE = "`" + ENV["K8SLITE_LOAD"].replace("`", "``").replace("%", "_") + "`"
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
UNKNOWN_DATABASE, UNKNOWN_TABLE = 1049, 1146
CONFLICTS = (1020, 1213)  # a row that has changed since the snapshot, a deadlock
READ_ONLY = (1290, 1792, 1836)
DENIALS = (1044, 1045, 1130, 1698, 1820, 1862, 3118, 4151)  # the last four: expired or locked
SYNTAX_ERROR = 1064
NO_PRIVILEGE = (1045, 1142, 1227)
SOURCES = ("SHOW ALL SLAVES STATUS", "SHOW REPLICA STATUS", "SHOW SLAVE STATUS")
GROUP_STATE = """SELECT member_state AS state FROM performance_schema.replication_group_members
    WHERE member_id = @@server_uuid"""
DEMOTED = "the server has become a replica"
UNREAD_SOURCES = "the user may not read the replica status: grant it REPLICATION CLIENT"
SYSTEM_DATABASES = ("information_schema", "mysql", "performance_schema", "sys", "lost+found")
VARIABLES = (
    "read_only", "hostname", "wsrep_on", "group_replication_group_name", "sync_binlog",
    "innodb_flush_log_at_trx_commit", "rpl_semi_sync_master_enabled",
    "rpl_semi_sync_slave_enabled", "rpl_semi_sync_master_timeout", "rpl_semi_sync_source_enabled",
    "datadir", "log_bin",
)  # fmt: skip

CREATE = f"""CREATE TABLE IF NOT EXISTS {TABLE} (id bigint AUTO_INCREMENT PRIMARY KEY,
    value text, owner text, expires datetime(6),
    written timestamp(6) DEFAULT CURRENT_TIMESTAMP(6)) ENGINE = InnoDB"""
# An id of 0 would make the server choose one, so the row of a key has the id key + 1.
INSERT = f"INSERT INTO {TABLE} (id, value) VALUES (%(key)s + 1, %(value)s) ON DUPLICATE KEY UPDATE"
ROW = "WHERE id = %(key)s + 1"
STATEMENTS = {
    "add": f"INSERT INTO {TABLE} (value) VALUES (%(value)s)",
    "server": "SELECT @@hostname",
    "read all": f"SELECT value FROM {TABLE}",
    "read": f"SELECT value FROM {TABLE} {ROW}",
    "write": f"{INSERT} value = %(value)s",
    "cas": f"UPDATE {TABLE} SET value = %(value)s {ROW} AND value = %(old)s",
    "oldest": f"SELECT id - 1 FROM {TABLE} ORDER BY id LIMIT 1 FOR UPDATE",
    "delete": f"DELETE FROM {TABLE} {ROW}",
    "create": f"{INSERT} value = value",
    "acquire": f"""UPDATE {TABLE} SET value = CAST(value AS SIGNED) + 1, owner = '{OWNER}',
        expires = UTC_TIMESTAMP(6) + INTERVAL {LEASE} SECOND
        {ROW} AND (expires IS NULL OR expires < UTC_TIMESTAMP(6))""",
    "release": f"""UPDATE {TABLE} SET expires = NULL
        {ROW} AND owner = '{OWNER}' AND expires >= UTC_TIMESTAMP(6)""",
    "append": f"{INSERT} value = CONCAT(value, ',', %(value)s)",
}


def open_to(host: str, port: str) -> Any:
    return pymysql.connect(
        host=host,
        port=int(port),
        user=ENV.get("CLIENT_USER", "root"),
        password=os.fsencode(ENV.get("CLIENT_PASSWORD", "")),  # text would be sent as Latin-1
        client_flag=CLIENT.FOUND_ROWS,  # a row counts also if it has the new value already
        ssl={"check_hostname": False} if TLS else None,
        connect_timeout=TIMEOUT,
        read_timeout=TIMEOUT,
        write_timeout=TIMEOUT,
    )


def prepare(cursor: Any) -> None:
    try:
        cursor.execute(f"USE {DATABASE}")
    except pymysql.MySQLError as error:
        if error.args[0] != UNKNOWN_DATABASE:
            raise
        cursor.execute(f"CREATE DATABASE IF NOT EXISTS {DATABASE}")
        cursor.execute(f"USE {DATABASE}")
    try:  # With several primaries, even a CREATE without effect must not meet others' writes.
        cursor.execute(f"SELECT 1 FROM {TABLE} LIMIT 0")
    except pymysql.MySQLError as error:
        if error.args[0] != UNKNOWN_TABLE:
            raise
        cursor.execute(CREATE)
    cursor.connection.rollback()  # the isolation level applies only to later transactions
    # Otherwise the server would go on waiting long after this client has given up.
    cursor.execute(f"SET SESSION innodb_lock_wait_timeout = {math.ceil(TIMEOUT)}")
    if ENV["K8SLITE_WORKLOAD"] == "append":
        cursor.execute(f"SET SESSION TRANSACTION ISOLATION LEVEL {LEVEL}")


def rows_of(cursor: Any, *spellings: str) -> list[dict[str, Any]] | None:
    """Run the first statement that the server knows. Returns None if the user may not."""
    for statement in spellings:
        try:
            cursor.execute(statement)
        except pymysql.MySQLError as error:
            if error.args[0] not in (SYNTAX_ERROR, *NO_PRIVILEGE):
                raise
        else:
            names = [column[0] for column in cursor.description or ()]
            return [dict(zip(names, row, strict=True)) for row in cursor.fetchall()]
    return None


def counter(cursor: Any, name: str) -> int | None:
    """A counter, which every user may read. MySQL lacks some of MariaDB's."""
    cursor.execute(f"SHOW GLOBAL STATUS LIKE '{name}'")
    return next((int(value) for found, value in cursor.fetchall() if found == name), None)


def replication_threads(cursor: Any) -> list[str] | None:
    """The state of each thread of each source, such as Yes or No. None if that is unknown."""
    sources = rows_of(cursor, *SOURCES)
    if sources is None:
        running = counter(cursor, "Slaves_running")
        return None if running is None else ["Yes"] * running
    return [state for row in sources for name, state in row.items() if name.endswith("_Running")]


def is_replica(cursor: Any, threads: list[str] | None) -> bool:
    """Whether a writable server only copies another one.

    A promoted replica keeps its stopped source. A server that has replicas of its own is one of
    a pair, or a primary that is fed from another site.
    """
    if set(threads or ()) <= {"No"}:
        return False
    replicas = rows_of(cursor, "SHOW REPLICAS", "SHOW SLAVE HOSTS")
    return not (counter(cursor, "Slaves_connected") if replicas is None else replicas)


def is_read_only(cursor: Any) -> bool:
    cursor.execute("SELECT @@read_only")
    return cursor.fetchone()[0] not in (0, "OFF")


def is_writable(cursor: Any) -> bool:
    if is_read_only(cursor):
        return False
    # Many charts leave their replicas writable, and a write there would stop replication.
    return not (SKIPS_REPLICAS and is_replica(cursor, replication_threads(cursor)))


def is_in_use(cursor: Any) -> bool:
    """Whether the load has reached this server since it started, by an endpoint or replication.

    A restarted member is often writable until an operator makes it a replica. MySQL cannot undo a
    write of that time, so it would break the member for good, although no application made it.
    """
    uptime = (counter(cursor, "Uptime") or 0) - 1  # it may be rounded up
    recent = f"written > NOW(6) - INTERVAL {uptime} SECOND"
    try:
        return bool(cursor.execute(f"SELECT 1 FROM {DATABASE}.{TABLE} WHERE {recent} LIMIT 1"))
    except pymysql.MySQLError as error:
        if error.args[0] not in (UNKNOWN_DATABASE, UNKNOWN_TABLE):
            raise
        return False


def connect() -> Any:
    problems = []
    for host in HOSTS:
        try:
            cursor = open_to(host, MEMBER_PORT if DIRECT else PORT).cursor()
            if not is_writable(cursor):
                problems.append(f"{host} is read-only{' or a replica' * SKIPS_REPLICAS}")
            elif ACCOMPANIES and not is_in_use(cursor):
                problems.append(f"no endpoint has led to {host} since it started")
            else:
                prepare(cursor)
                return cursor.connection
            cursor.connection.close()  # otherwise the server logs a warning each time
        except pymysql.MySQLError as error:
            problems.append(describe(error))
    raise pymysql.OperationalError(0, "; ".join(dict.fromkeys(problems)))


def query(cursor: Any, f: str, key: int = 0, value: Any = None, old: Any = None) -> list[Any]:
    """Run a statement, and return the first column of its rows."""
    cursor.execute(STATEMENTS[f], {"key": key, "value": json.dumps(value), "old": json.dumps(old)})
    return [row[0] for row in cursor] if cursor.description else []


def execute(cursor: Any, operation: dict[str, Any]) -> dict[str, Any]:
    """Run the statements of an operation. Its answer holds once they are committed."""
    key = operation.get("key", 0)
    value = operation.get("value")
    result: Any = None
    match f := operation["f"]:
        case "add" | "enqueue":
            query(cursor, "add", value=value)
            if NAMES_SERVER:
                result = query(cursor, "server")[0]
        case "read" if ENV["K8SLITE_WORKLOAD"] == "set":
            result = [json.loads(each) for each in query(cursor, "read all")]
        case "read" | "write":
            result = json.loads([*query(cursor, f, key, value), "null"][0])
        case "cas":
            query(cursor, f, key, old=operation["value"][0], value=operation["value"][1])
            if cursor.rowcount == 0:
                return {"type": "fail"}
        case "dequeue":
            for oldest in query(cursor, "oldest"):
                result = json.loads(query(cursor, "read", oldest)[0])
                query(cursor, "delete", oldest)
        case "acquire":
            query(cursor, "create", key, 0)
            query(cursor, f, key)
            if cursor.rowcount == 0:
                return {"type": "fail"}
            result = int(query(cursor, "read", key)[0])
        case "release":
            query(cursor, f, key)
            if cursor.rowcount == 0:
                return NOT_HELD
        case "drop":
            cursor.execute(f"DROP TABLE {TABLE}")
        case "txn":
            result = [run_step(cursor, *step) for step in operation["value"]]
        case _:
            sys.exit(f"unknown operation {f!r}")
    return {"type": "ok", "value": result}


def run_step(cursor: Any, f: str, key: int, value: Any) -> list[Any]:
    found = query(cursor, "read" if f == "r" else f, key, value)
    return [f, key, json.loads(f"[{''.join(found)}]") if f == "r" else value]


def describe(error: Exception) -> str:
    return str(error.args[-1]) or "the connection is closed"


def after_error(connection: Any, error: Exception) -> Any:
    """End the transaction. Returns the connection after a mere conflict, and otherwise None."""
    with contextlib.suppress(pymysql.MySQLError):
        if error.args[0] in CONFLICTS:
            connection.rollback()
            return connection
        if connection:
            connection.close()
    return None


def open_member() -> Any:
    connection = open_to(ENV["K8SLITE_POD_IP"], MEMBER_PORT)
    connection.autocommit(True)  # a transaction would repeat its first read
    return connection


def read_member(connection: Any) -> list[Any]:
    cursor = connection.cursor()
    try:
        cursor.execute(f"SELECT value FROM {DATABASE}.{TABLE}")
    except pymysql.MySQLError as error:
        if error.args[0] not in (UNKNOWN_DATABASE, UNKNOWN_TABLE):
            raise
        return []
    return [json.loads(row[0]) for row in cursor]


def is_first_in_galera(cursor: Any, galera: dict[str, str]) -> bool:
    """Whether this member stands in for the primary, which Galera does not have.

    The first name is preferred, because start scripts let that member bootstrap a new cluster.
    """
    with contextlib.suppress(pymysql.MySQLError):  # the table needs Galera 4, and a privilege
        cursor.execute("SELECT node_name, node_uuid FROM mysql.wsrep_cluster_members")
        if members := cursor.fetchall():
            return bool(min(members)[1] == galera.get("wsrep_gcomm_uuid"))
    return galera.get("wsrep_local_index") == "0"


def status_of(connection: Any) -> dict[str, Any]:
    cursor = connection.cursor()
    cursor.execute(f"SHOW GLOBAL VARIABLES WHERE Variable_name IN {VARIABLES}")
    settings = dict(cursor.fetchall())
    threads = replication_threads(cursor)
    is_primary = settings.pop("read_only") == "OFF" and not is_replica(cursor, threads)
    replicates = is_primary or threads is None or set(threads) == {"Yes"}
    source = {} if is_primary else next(iter(rows_of(cursor, *SOURCES) or ()), {})
    lineage = settings.get("group_replication_group_name") or ""
    if lineage:
        states = rows_of(cursor, GROUP_STATE)
        replicates = states is None or states == [{"state": "ONLINE"}]
    if settings.get("wsrep_on") == "ON":
        cursor.execute("SHOW GLOBAL STATUS LIKE 'wsrep%'")
        galera = dict(cursor.fetchall())
        lineage = galera.get("wsrep_cluster_state_uuid", "")
        replicates = galera.get("wsrep_ready") == "ON"
        is_primary = replicates and is_first_in_galera(cursor, galera)
    cursor.execute("SHOW DATABASES")
    names = [name for (name,) in cursor if name not in SYSTEM_DATABASES and name[0] != "#"]
    return {
        "role": "primary" if is_primary else "replica",
        "error": UNREAD_SOURCES if threads is None else "",
        "hostname": settings.pop("hostname"),
        "replicates": replicates,
        "source": source.get("Source_Host") or source.get("Master_Host") or "",
        "lineage": lineage,
        "databases": names,
        "directory": settings.pop("datadir", ""),
        "settings": settings,
    }


def is_denial(error: Exception) -> bool:
    return error.args[0] in DENIALS


INSPECTIONS = {"status": status_of, "read-member": read_member}


def inspect(connection: Any, f: str) -> tuple[Any, dict[str, Any]]:
    """Ask the server in this pod, whatever its role. Returns the connection and the answer."""
    began = time.monotonic()
    try:
        connection = connection or open_member()
        return connection, {"type": "ok", "value": INSPECTIONS[f](connection)}
    except pymysql.MySQLError as error:
        if connection:
            with contextlib.suppress(pymysql.MySQLError):
                connection.close()
        if f == "status" and is_denial(error):
            return None, {"type": "ok", "value": {"role": "denied", "error": describe(error)}}
        is_silent = time.monotonic() - began > TIMEOUT / 2  # a slow server may still be primary
        return None, {"type": "info" if is_silent else "fail", "error": describe(error)}


def main() -> None:
    if LEVEL is None:
        sys.exit(f"CLIENT_ISOLATION is {ISOLATION!r}, but must be one of {', '.join(LEVELS)}")
    # No server is verified, yet each new connection would spend 100 ms on loading the system's CAs.
    ENV["SSL_CERT_FILE"] = os.devnull
    connection = member = None
    for line in sys.stdin:
        operation = json.loads(line)
        if operation["f"] in INSPECTIONS:
            member, answer = inspect(member, operation["f"])
            print(json.dumps(answer), flush=True)
            continue
        is_committing = False
        try:
            connection = connection or connect()
            if SKIPS_REPLICAS and not is_writable(connection.cursor()):  # root ignores read_only
                raise pymysql.OperationalError(0, DEMOTED)
            began = time.monotonic()
            answer = execute(connection.cursor(), operation)
            if SKIPS_REPLICAS and is_read_only(connection.cursor()):  # it waited for a switchover
                raise pymysql.OperationalError(0, DEMOTED)
            if is_committing := answer["type"] == "ok":
                connection.commit()
                if operation["f"] == "acquire" and time.monotonic() - began > LEASE / 2:
                    answer = LATE
            else:
                connection.rollback()
        except pymysql.MySQLError as error:
            # A commit that was sent may still take effect. A lock is released by its expiry too.
            is_refusal = error.args[0] in (*CONFLICTS, *READ_ONLY)
            harmless = not is_committing or operation["f"] == "read" or is_refusal
            kind = "fail" if harmless and operation["f"] != "release" else "info"
            answer = {"type": kind, "error": describe(error)}
            connection = after_error(connection, error)
        if ANEW and connection:
            with contextlib.suppress(pymysql.MySQLError):
                connection.close()
            connection = None
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
