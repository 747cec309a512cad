"""PostgreSQL with streaming replication. Pure."""

from __future__ import annotations

import math
import re
import struct
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Final

from k8slite.lab.engines.interface import (
    SYNC_PRICE,
    TIMEOUT_PRICE,
    Advice,
    Ask,
    Engine,
    Refusal,
    Settings,
    is_unknown,
)

SSL_REQUEST: Final = struct.pack("!II", 8, 80877103)
WAITING: Final = ("on", "remote_write", "remote_apply")
"""The values of `synchronous_commit` with which a commit waits for the synchronous standbys."""
WAL_WRITER_SECONDS: Final = 0.6
"""Three times the default `wal_writer_delay`, after which an asynchronous commit is synced."""
DETECT: Final = Advice("lower the failover manager's timeout", remark=TIMEOUT_PRICE)


class PostgreSQL(Engine):
    name = "postgresql"
    title = "PostgreSQL"
    programs = "postgres(?:ql)?|patroni|spilo"

    library = "psycopg2"
    package = "psycopg2-binary"
    why_no_certificate = "for PostgreSQL, set PGSSLCERT and PGSSLKEY"

    port = 5432
    log_link = "pg_wal"
    superuser = re.compile(r"(?i)postgres[-_]password")
    logs_in_to_database = True
    agents = MappingProxyType(
        {
            "patroni": "Patroni",
            "spilo": "Patroni",
            "repmgr": "repmgr",
            "pg_autoctl": "pg_auto_failover",
        }
    )
    sync_promise = "synchronous_commit"
    replicates_unsynced = False

    discarded = re.compile(
        r"running pg_rewind|rewinding from|initialized a new cluster|[Ii]nitializing database"
    )
    promoted = re.compile(r"promoted self")
    demoted = re.compile(r"(?i:demoting)")
    client_noise = re.compile(
        r"the database system is (starting up|shutting down|not yet accepting|in recovery mode)"
        r"|in a read-only transaction|connection to client lost|password authentication failed"
        r'|no pg_hba\.conf entry for host|terminating connection due to|relation "k8slite'
        r"|canceling (the )?(wait for synchronous replication|statement due to)"
    )
    prices = MappingProxyType(
        {
            **dict.fromkeys(("fsync", "synchronous_commit"), SYNC_PRICE),
            "synchronous_standby_names": "writes then block while no standby is connected",
        }
    )
    refusals = (
        Refusal(
            re.compile(
                r"forked off current database system timeline|is not a child of this server's"
            ),
            "divergedTimeline",
            "the member has WAL that the new primary lacks, and was not rewound",
            "run `pg_rewind` before it rejoins, or have the failover manager do that",
        ),
        Refusal(
            re.compile(r"database system identifier differs"),
            "emptyPrimary",
            "the standbys refuse a primary that has initialized a new database",
            "promote a replica, and start a member with an empty disk only as its replica",
        ),
    )

    def speaks(self, ask: Ask) -> bool:
        return ask(SSL_REQUEST) in (b"S", b"N")

    def has_spreading_proxies(self, settings: Settings) -> bool:
        return True  # Pgpool

    def syncing(self, settings: Settings) -> Mapping[str, Sequence[str]]:
        return {"synchronous_commit": (*WAITING, "local"), "fsync": ("on",)}

    def unsynced_seconds(self, settings: Settings) -> float:
        """Without `fsync`, a power loss can corrupt all data."""
        return WAL_WRITER_SECONDS if settings.get("fsync") == "on" else math.inf

    def replication_promise(self, settings: Settings) -> str:
        waits = settings.get("synchronous_commit") not in (None, "off", "local")
        has_standbys = settings.get("synchronous_standby_names")
        return "synchronous replication" if waits and has_standbys else ""

    def unread_promises(self, settings: Settings) -> Sequence[str]:
        has_no_standbys = settings.get("synchronous_standby_names") == ""
        if has_no_standbys or settings.get("synchronous_commit") in ("off", "local"):
            return []  # either of these makes replication asynchronous, whatever the other is
        names = ("synchronous_commit", "synchronous_standby_names")
        return [name for name in names if is_unknown(name, settings)]

    def advice(self, cause: str, settings: Settings, logged: str = "") -> Advice | None:
        if cause in ("unfencedPrimary", "lateDemotion", "asynchronousReplication"):
            return _synchronous(settings)
        return DETECT if cause == "slowFailover" else None


def _synchronous(settings: Settings) -> Advice:
    wanted = {}
    if settings.get("synchronous_commit") in ("off", "local"):
        wanted["synchronous_commit"] = "on"
    if settings.get("synchronous_standby_names"):
        return Advice(settings=wanted)
    wanted["synchronous_standby_names"] = "'*'"
    remark = (
        "so run the first set-up with `synchronous_commit = local`; Patroni overwrites that list, "
        "and needs `synchronous_mode: true` instead"
    )
    return Advice(settings=wanted, remark=remark)
