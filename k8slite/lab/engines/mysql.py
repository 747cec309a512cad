"""MySQL and MariaDB, with asynchronous replication, Group Replication or Galera. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Final

from k8slite.lab.engines.interface import SYNC_PRICE, Advice, Ask, Engine, Refusal, Settings

SEMI_SYNCHRONOUS: Final = ("rpl_semi_sync_master", "rpl_semi_sync_source")
"""The prefixes of its settings, in MariaDB and older MySQL, and in MySQL 8."""
FLUSH_SECONDS: Final = 1.0
"""The default `innodb_flush_log_at_timeout`."""
SEMI_SYNCHRONOUS_ON: Final = {
    "rpl_semi_sync_master_enabled": "ON",
    "rpl_semi_sync_slave_enabled": "ON",
}
SEMI_SYNCHRONOUS_PRICE: Final = (
    "each commit then waits for a replica, and without one, writes block for "
    "`rpl_semi_sync_master_timeout` and then go on unprotected"
)
FENCE: Final = Advice(
    "have a liveness probe or a sidecar stop a primary that is cut off from all its replicas",
    remark="writes then stop while no replica is up; a longer semi-synchronous timeout is no "
    "cure, because it blocks the set-up and each promotion until a replica connects",
)
BOOTSTRAP: Final = Advice(
    "when no member is online, bootstrap the group on the member with the most transactions"
)


class MySQL(Engine):
    name = "mysql"
    title = "MySQL"
    aliases = ("mariadb",)
    programs = "mysql|maria(?:db)?|pxc"

    library = "pymysql"
    package = "PyMySQL"
    switches = ("CLIENT_SKIP_REPLICAS",)
    variables = switches
    suite_env = MappingProxyType({"CLIENT_SKIP_REPLICAS": "1"})
    why_no_certificate = "this client logs in only with a password"

    port = 3306
    peer_ports = (4444, 4567, 4568)
    data_files = re.compile(r"(/ibdata\d+|/ib_logfile\d+|/#ib_redo\d+|\.\d{6})$")
    """The last form is that of a binary log."""
    reconnect_seconds = 60.0
    sync_promise = "innodb_flush_log_at_trx_commit=1"
    undoes_writes = False

    discarded = re.compile(r"[Ii]nitializing database|requires a full state transfer")
    diverged = re.compile(
        r"which is not in the master's binlog|has more GTIDs than|out-of-order sequence number"
    )
    client_noise = re.compile(
        r"Aborted connection|Access denied for user|could not be resolved|has been resolved to"
    )
    prices = MappingProxyType(
        {
            **dict.fromkeys(("innodb_flush_log_at_trx_commit", "sync_binlog"), SYNC_PRICE),
            **dict.fromkeys(SEMI_SYNCHRONOUS_ON, SEMI_SYNCHRONOUS_PRICE),
        }
    )
    refusals = (
        Refusal(
            re.compile(r"not be safe to bootstrap the cluster from this node"),
            "unsafeBootstrap",
            "Galera refuses to bootstrap from a member that was not the last to stop",
            "bootstrap from the member whose grastate.dat has the highest seqno",
        ),
    )

    @property
    def clients(self) -> Mapping[str, tuple[str, ...]]:
        return {"mysql": (), "mariadb": ()}

    def speaks(self, ask: Ask) -> bool:
        """The server speaks first: protocol version 10, or an error."""
        return ask(b"")[3:5] in (b"\0\x0a", b"\0\xff")

    def elected_by(self, settings: Settings) -> str:
        if _is_galera(settings):
            return "Galera"
        return "Group Replication" if _is_group(settings) else ""

    def writes_anywhere(self, settings: Settings) -> bool:
        return _is_galera(settings)

    def has_spreading_proxies(self, settings: Settings) -> bool:
        return _is_galera(settings)

    def syncing(self, settings: Settings) -> Mapping[str, Sequence[str]]:
        needed = {"innodb_flush_log_at_trx_commit": ["1", "3"]}
        if settings.get("log_bin") == "ON":  # recovery rolls back what the binary log lacks
            needed["sync_binlog"] = ["1"]
        return needed

    def unsynced_seconds(self, settings: Settings) -> float:
        """Recovery rolls back only those transactions that InnoDB has not yet seen commit."""
        return FLUSH_SECONDS

    def awaits_replica(self, settings: Settings) -> bool:
        return _is_semi_synchronous(settings) or super().awaits_replica(settings)

    def replication_promise(self, settings: Settings) -> str:
        return self.elected_by(settings)

    def unread_promises(self, settings: Settings) -> Sequence[str]:
        """A server without these plugins lacks their variables, so any answer is a complete one."""
        return [] if settings else ["wsrep_on", "group_replication_group_name"]

    def advice(self, cause: str, settings: Settings, logged: str = "") -> Advice | None:
        if cause in ("unfencedPrimary", "lateDemotion"):
            return FENCE
        if cause == "asynchronousReplication":
            return _semi_synchronous(settings)
        if cause == "emptyPrimary" and _is_galera(settings):
            return Advice("bootstrap a new Galera cluster only if no other member is running")
        return BOOTSTRAP if cause == "noPrimary" and _is_group(settings) else None

    def why_no_primary(self, settings: Settings) -> str:
        return "no member has bootstrapped the replication group again" * _is_group(settings)


def _is_galera(settings: Settings) -> bool:
    return settings.get("wsrep_on") == "ON"


def _is_group(settings: Settings) -> bool:
    return bool(settings.get("group_replication_group_name"))


def _is_semi_synchronous(settings: Settings) -> bool:
    return any(settings.get(f"{prefix}_enabled") == "ON" for prefix in SEMI_SYNCHRONOUS)


def _semi_synchronous(settings: Settings) -> Advice | None:
    """Name the settings only to a server that has them: MySQL needs a plugin for that."""
    if _is_semi_synchronous(settings) and settings.get("rpl_semi_sync_slave_enabled") != "OFF":
        return FENCE  # the primary has given up waiting for a replica
    if not SEMI_SYNCHRONOUS_ON.keys() <= settings.keys():
        return None
    remark = "a running replica needs `STOP SLAVE` and `START SLAVE` afterwards"
    return Advice(settings=SEMI_SYNCHRONOUS_ON, remark=remark)
