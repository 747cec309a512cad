"""MongoDB, as one server or as a replica set. Pure."""

from __future__ import annotations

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
    Settings,
    is_unknown,
)

OP_QUERY: Final = 2004
"""Every version answers `isMaster` in this old format, since drivers begin with it."""
_DOCUMENT: Final = struct.pack("<i", 19) + b"\x10isMaster\0" + struct.pack("<i", 1) + b"\0"
_QUERY: Final = struct.pack("<i", 0) + b"admin.$cmd\0" + struct.pack("<ii", 0, -1) + _DOCUMENT
IS_MASTER: Final = struct.pack("<iiii", 16 + len(_QUERY), 1, 0, OP_QUERY) + _QUERY

OWN_CONCERN: Final = "w"
DEFAULT_CONCERN: Final = "defaultWriteConcern"
"""The client reports one of these two: the write concern that it asks for, or else the server's."""
JOURNALS: Final = "writeConcernMajorityJournalDefault"
ELECTION_TIMEOUT: Final = "electionTimeoutMillis"
JOURNAL_SECONDS: Final = 0.1
"""The default `commitIntervalMs`, at which the journal is synced."""
UNREPLICATED: Final = ("asynchronousReplication", "unfencedPrimary", "lateDemotion")


class MongoDB(Engine):
    name = "mongodb"
    title = "MongoDB"
    programs = "mongo(?:db?)?|replsets"

    library = "pymongo"
    package = "pymongo"
    variables = ("CLIENT_WRITE_CONCERN",)

    port = 27017
    data_files = re.compile(r"/(WiredTiger\.wt|WiredTigerLog\.\d+)$")
    works_in_data_directory = False
    default_user = "root"
    logs_in_to_database = True
    sync_promise = "w: majority"
    separator = ": "

    discarded = re.compile(r"Transition to ROLLBACK|Starting initial sync attempt")
    promoted = re.compile(r"Transition to primary complete")
    demoted = re.compile(r"Stepping down from primary|relinquishing primary")
    client_noise = re.compile(r"Authentication failed|Failed to authenticate|NotWritablePrimary")
    prices = MappingProxyType({JOURNALS: SYNC_PRICE})

    def speaks(self, ask: Ask) -> bool:
        return b"maxWireVersion" in ask(IS_MASTER)

    def elected_by(self, settings: Settings) -> str:
        name = settings.get("replicaSet")
        return f"the replica set {name}" if name else ""

    def writes_anywhere(self, settings: Settings) -> bool:
        return True  # the driver asks any member for the primary

    def syncing(self, settings: Settings) -> Mapping[str, Sequence[str]]:
        needed = {_concern_in(settings): ["majority"]}
        if JOURNALS in settings:
            needed[JOURNALS] = ["true"]
        return needed

    def unsynced_seconds(self, settings: Settings) -> float:
        return JOURNAL_SECONDS

    def replication_promise(self, settings: Settings) -> str:
        is_majority = settings.get(_concern_in(settings)) == "majority"
        return self.sync_promise if is_majority and self.elected_by(settings) else ""

    def unread_promises(self, settings: Settings) -> Sequence[str]:
        name = _concern_in(settings)
        return [name] if is_unknown(name, settings) else []

    def fencing_lag(self, settings: Settings) -> float:
        """A primary steps down when it has not heard from a majority for one election timeout."""
        return float(settings.get(ELECTION_TIMEOUT, 0)) / 1000

    def advice(self, cause: str, settings: Settings, logged: str = "") -> Advice | None:
        if cause in (*UNREPLICATED, "unsyncedWrites"):
            return _majority(settings)
        if cause == "slowFailover":
            return Advice("lower the replica set's election timeout", remark=TIMEOUT_PRICE)
        if cause == "emptyPrimary":
            return Advice("run `rs.initiate()` only if no other member belongs to a replica set")
        return None


def _concern_in(settings: Settings) -> str:
    return OWN_CONCERN if OWN_CONCERN in settings else DEFAULT_CONCERN


def _majority(settings: Settings) -> Advice:
    if settings.get(_concern_in(settings)) == "majority":
        return Advice(settings={JOURNALS: "true"} if JOURNALS in settings else {})
    text = "have the application write with `w: majority`"
    return Advice(text, client={"CLIENT_WRITE_CONCERN": "majority"})
