"""What a database's settings promise. A setting that was not read is unknown, not off. Pure."""

from __future__ import annotations

from k8slite.lab.engines.interface import Engine, Settings, is_unknown


def unsynced_by(engine: Engine, settings: Settings) -> dict[str, str]:
    """The settings that are known to keep writes from being synced, each with its safe value."""
    return {
        name: safe[0]
        for name, safe in engine.syncing(settings).items()
        if not is_unknown(name, settings) and settings[name] not in safe
    }


def unknown_settings(engine: Engine, settings: Settings, members: int) -> list[str]:
    """The unread settings that decide whether the database promises to lose nothing."""
    if members > 1:
        return list(engine.unread_promises(settings))
    if unsynced_by(engine, settings):
        return []
    return [name for name in engine.syncing(settings) if is_unknown(name, settings)]


def promise_of(engine: Engine, settings: Settings, members: int) -> str:
    """Name what promises that no acknowledged write is lost, or return "" if nothing does."""
    if promise := engine.replication_promise(settings):
        return promise
    if members > 1 or unsynced_by(engine, settings) or unknown_settings(engine, settings, 1):
        return ""
    return engine.sync_promise


def durability_of(engine: Engine, settings: Settings, members: int) -> str:
    """Say what the settings promise about acknowledged writes."""
    unsynced = ", ".join(f"{name}={settings[name]}" for name in unsynced_by(engine, settings))
    if promise := promise_of(engine, settings, members):
        exception = unsynced and f", unless all members lose power ({unsynced})"
        return f"{promise} promises no loss{exception}"
    if unknown := unknown_settings(engine, settings, members):
        return f"unknown, because {' and '.join(unknown)} cannot be read"
    reason = f" ({unsynced})" if unsynced and members == 1 else ""
    return f"the last writes before a failure may be lost{reason}"
