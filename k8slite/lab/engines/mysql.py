"""MySQL and MariaDB, with asynchronous replication, Group Replication or Galera. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Final

from k8slite.lab.engines.interface import Advice, Ask, Engine, Refusal, Settings

SEMI_SYNCHRONOUS: Final = ("rpl_semi_sync_master", "rpl_semi_sync_source")
"""The prefixes of its settings, in MariaDB and older MySQL, and in MySQL 8."""
TIMEOUT_MAX: Final = str(2**32 - 1)
"""The longest wait for a replica that both servers accept, in milliseconds."""
FLUSH_SECONDS: Final = 1.0
"""The default `innodb_flush_log_at_timeout`."""
BOOTSTRAP: Final = Advice(
    "when no member is online, start Group Replication on the one with the most transactions, "
    "with `group_replication_bootstrap_group = ON`"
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
    refusals = (
        Refusal(
            re.compile(r"not be safe to bootstrap the cluster from this node"),
            "unsafeBootstrap",
            "Galera refuses to bootstrap from a member that was not the last to stop",
            "set `safe_to_bootstrap: 1` in grastate.dat of the member with the highest seqno",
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
        is_semi = any(settings.get(f"{prefix}_enabled") == "ON" for prefix in SEMI_SYNCHRONOUS)
        return is_semi or super().awaits_replica(settings)

    def replication_promise(self, settings: Settings) -> str:
        return self.elected_by(settings)

    def unread_promises(self, settings: Settings) -> Sequence[str]:
        """A server without these plugins lacks their variables, so any answer is a complete one."""
        return [] if settings else ["wsrep_on", "group_replication_group_name"]

    def advice(self, cause: str, settings: Settings, logged: str = "") -> Advice | None:
        if cause in ("unfencedPrimary", "lateDemotion", "asynchronousReplication"):
            return _semi_synchronous(settings)
        if cause == "emptyPrimary" and _is_galera(settings):
            return Advice("pass `--wsrep-new-cluster` only if no other member is running")
        return BOOTSTRAP if cause == "noPrimary" and _is_group(settings) else None

    def why_no_primary(self, settings: Settings) -> str:
        return "no member has bootstrapped the replication group again" * _is_group(settings)


def _is_galera(settings: Settings) -> bool:
    return settings.get("wsrep_on") == "ON"


def _is_group(settings: Settings) -> bool:
    return bool(settings.get("group_replication_group_name"))


def _semi_synchronous(settings: Settings) -> Advice:
    for prefix in SEMI_SYNCHRONOUS:
        if settings.get(f"{prefix}_enabled") == "ON":
            remark = "after that timeout, the primary stops waiting for a replica"
            return Advice(settings={f"{prefix}_timeout": TIMEOUT_MAX}, remark=remark)
    return Advice("enable semi-synchronous replication, with a timeout that outlasts any partition")
