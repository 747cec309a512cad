"""What a database's settings promise. A setting that was not read is unknown, not off. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

Settings = Mapping[str, str]

UNKNOWN: Final = "unknown"
"""What a client reports for a setting that it may not read."""
SYNCING: Final = {
    "redis": {"appendonly": "yes", "appendfsync": "always"},
    "postgresql": {"synchronous_commit": "on", "fsync": "on"},
    "mysql": {"innodb_flush_log_at_trx_commit": "1"},
}
"""The settings with which a server syncs each write before it acknowledges it."""
SYNC_PROMISES: Final = {
    "redis": "appendfsync always",
    "postgresql": "synchronous_commit",
    "mysql": "innodb_flush_log_at_trx_commit=1",
}
ALSO_SYNCING: Final = {
    "synchronous_commit": ("local", "remote_write", "remote_apply"),
    "innodb_flush_log_at_trx_commit": ("3",),
}
UNKNOWN_FENCING_SECONDS: Final = 60.0
"""What is assumed of a `min-replicas-max-lag` that cannot be read."""


def is_unknown(name: str, settings: Settings) -> bool:
    return settings.get(name, UNKNOWN) == UNKNOWN


def _syncing(engine: str, settings: Settings) -> dict[str, str]:
    needed = dict(SYNCING.get(engine, {}))
    if settings.get("log_bin") == "ON":  # recovery rolls back what the binary log lacks
        needed["sync_binlog"] = "1"
    if settings.get("no-appendfsync-on-rewrite") == "yes":
        needed["no-appendfsync-on-rewrite"] = "no"
    return needed


def unsynced_by(engine: str, settings: Settings) -> dict[str, str]:
    """The settings that are known to keep writes from being synced, each with its safe value."""
    return {
        name: safe
        for name, safe in _syncing(engine, settings).items()
        if settings.get(name, UNKNOWN) not in (safe, UNKNOWN, *ALSO_SYNCING.get(name, ()))
    }


def unknown_settings(engine: str, settings: Settings, members: int) -> list[str]:
    """The unread settings that decide whether the database promises to lose nothing."""
    if members > 1 or unsynced_by(engine, settings):
        return []
    return [name for name in _syncing(engine, settings) if is_unknown(name, settings)]


def promise_of(engine: str, settings: Settings, members: int) -> str:
    """Name what promises that no acknowledged write is lost, or return "" if nothing does."""
    if engine == "etcd":
        return "etcd"
    if is_galera(settings):
        return "Galera"
    if settings.get("group_replication_group_name"):
        return "Group Replication"
    waits = settings.get("synchronous_commit") not in (None, "off", "local")
    if waits and settings.get("synchronous_standby_names"):
        return "synchronous replication"
    if members > 1 or unsynced_by(engine, settings) or unknown_settings(engine, settings, 1):
        return ""
    return SYNC_PROMISES[engine]


def durability_of(engine: str, settings: Settings, members: int) -> str:
    """Say what the settings promise about acknowledged writes."""
    unsynced = ", ".join(f"{name}={settings[name]}" for name in unsynced_by(engine, settings))
    if promise := promise_of(engine, settings, members):
        exception = unsynced and f", unless all members lose power ({unsynced})"
        return f"{promise} promises no loss{exception}"
    if unknown := unknown_settings(engine, settings, members):
        return f"unknown, because {' and '.join(unknown)} cannot be read"
    reason = f" ({unsynced})" if unsynced and members == 1 else ""
    return f"the last writes before a failure may be lost{reason}"


def is_fencing_unknown(settings: Settings) -> bool:
    """Whether a Redis primary may refuse writes without replicas, after a time that is unread."""
    is_redis = "appendonly" in settings
    may_fence = settings.get("min-replicas-to-write") != "0"
    return is_redis and may_fence and is_unknown("min-replicas-max-lag", settings)


def fencing_lag(settings: Settings) -> float:
    """After how many seconds without replicas a Redis primary refuses writes, or 0 for never."""
    if is_fencing_unknown(settings):
        return UNKNOWN_FENCING_SECONDS
    needs_replicas = settings.get("min-replicas-to-write", "0") != "0"
    return float(settings.get("min-replicas-max-lag", 0)) if needs_replicas else 0.0


def is_galera(settings: Settings) -> bool:
    return settings.get("wsrep_on") == "ON"
