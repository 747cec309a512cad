"""Redis and Valkey, with or without Sentinel. Pure."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Final

from k8slite.lab.engines.interface import (
    SYNC_PRICE,
    TIMEOUT_PRICE,
    WRITEBACK_SECONDS,
    Advice,
    Ask,
    Engine,
    Monitor,
    Settings,
    Watch,
    is_on,
    is_unknown,
)

PING: Final = b"*1\r\n$4\r\nPING\r\n"
REPLIES: Final = (b"+PONG", b"-NOAUTH", b"-NOPERM", b"-LOADING", b"-MASTERDOWN")
APPEND: Final = {"appendonly": "yes", "appendfsync": "always"}
"""With `everysec`, a slow disk makes Redis keep acknowledged writes in memory for a while."""
FENCING_SECONDS: Final = 5
FENCING_PRICE: Final = "writes then fail while no replica is in touch with the primary"
UNKNOWN_FENCING_SECONDS: Final = 60.0
"""What is assumed of a `min-replicas-max-lag` that cannot be read."""
EVERYSEC_SECONDS: Final = 3.0
ADVICE: Final = {
    "noPersistence": Advice(
        settings=APPEND,
        remark="turn it on with `CONFIG SET` first, since a restart with it ignores the snapshot",
    ),
    "lossyHandover": Advice(
        "in the preStop hook, run `CLIENT PAUSE 30000 WRITE` before the failover"
    ),
    "asynchronousReplication": Advice(
        "have the application call `WAIT`, since Redis always replicates asynchronously",
        client={"CLIENT_REPLICAS": "1"},
        remark="each write then waits for a replica",
    ),
    "stalePromotion": Advice(
        "start every returning member as a replica, and add a readiness probe that passes only if "
        "`redis-cli role` prints `master` or `connected`"
    ),
}
DOWN_AFTER: Final = "down-after-milliseconds"
SENTINEL_ADVICE: Final = {
    "slowFailover": Advice(f"lower Sentinel's `{DOWN_AFTER}`", remark=TIMEOUT_PRICE),
    "emptyPrimary": Advice(
        "let Sentinel fail over first: a pod with an empty data directory must wait until another "
        "member is the primary, and start as its replica"
    ),
}


class Sentinel(Monitor):
    title = "Sentinel"
    port = 26379
    client = "redis-sentinel"
    password_variable = "CLIENT_SENTINEL_PASSWORD"
    advice = SENTINEL_ADVICE

    def watch_of(self, group: Mapping[str, str]) -> Watch:
        """Read an entry of `SENTINEL MASTERS`."""
        return Watch(
            name=group.get("name", ""),
            primary=group.get("ip", ""),
            is_idle="disconnected" in group.get("flags", ""),
            replicas=int(group.get("num-slaves", 0)),
            peers=int(group.get("num-other-sentinels", 0)),
            detection_seconds=int(group.get(DOWN_AFTER, 0)) / 1000,
        )

    def settings_of(self, watch: Watch) -> Settings:
        return {DOWN_AFTER: f"{watch.detection_seconds * 1000:.0f}"}

    def login_env(self, group: str, user: str, password: str) -> dict[str, str]:
        return {
            "CLIENT_MASTER": group,
            "CLIENT_SENTINEL_USER": user,
            self.password_variable: password,
        }

    def own_env(self) -> dict[str, str]:
        return {"CLIENT_SENTINEL": "1", "CLIENT_MEMBER_PORT": str(Redis.port)}

    def endpoint_env(self, group: str) -> dict[str, str]:
        return {"CLIENT_SENTINEL": "1" if group else "0", "CLIENT_MASTER": group}

    def is_asked(self, env: Mapping[str, str]) -> bool:
        return is_on(env, "CLIENT_SENTINEL")


class Redis(Engine):
    name = "redis"
    title = "Redis"
    aliases = ("valkey",)
    programs = "redis|valkey"

    library = "redis"
    package = "redis"
    switches = ("CLIENT_SENTINEL",)
    variables = (
        *switches, "CLIENT_MASTER", "CLIENT_REPLICAS", "CLIENT_SENTINEL_PASSWORD",
        "CLIENT_SENTINEL_USER",
    )  # fmt: skip

    port = 6379
    tls_ports = (6380,)
    refusal = (
        "is a Redis in protected mode, which refuses all clients from other pods: "
        "set a password, or `protected-mode no`"
    )
    configured_password = re.compile(r"""\brequirepass[ \t=]+["']?([^\s"'$]+)""")
    monitor = Sentinel()
    separator = " "
    sync_promise = "appendfsync always"

    discarded = re.compile(r"Flushing old data")
    promoted = re.compile(r"(MASTER|PRIMARY) MODE enabled")
    demoted = re.compile(r"(REPLICAOF|SLAVE OF) \S+ enabled")
    aborted = re.compile(r"-failover-abort-[a-z-]+")
    client_noise = re.compile(r"Possible SECURITY ATTACK|Error accepting a client connection")
    prices = MappingProxyType(
        {
            **dict.fromkeys((*APPEND, "no-appendfsync-on-rewrite"), SYNC_PRICE),
            **dict.fromkeys(("min-replicas-to-write", "min-replicas-max-lag"), FENCING_PRICE),
        }
    )

    @property
    def clients(self) -> Mapping[str, tuple[str, ...]]:
        return {self.name: (), Sentinel.client: ("--sentinel",)}

    def speaks(self, ask: Ask) -> bool:
        return ask(PING).startswith(REPLIES)

    def refuses(self, ask: Ask) -> bool:
        """Redis says so unasked. After a request, the reset of the connection may come first."""
        return ask(b"").startswith(b"-DENIED")

    def syncing(self, settings: Settings) -> Mapping[str, Sequence[str]]:
        needed = {name: [value] for name, value in APPEND.items()}
        if settings.get("no-appendfsync-on-rewrite") == "yes":
            needed["no-appendfsync-on-rewrite"] = ["no"]
        return needed

    def unsynced_seconds(self, settings: Settings) -> float:
        if self.why_not_persistent(settings):
            return math.inf
        if settings.get("no-appendfsync-on-rewrite") == "yes":
            return WRITEBACK_SECONDS
        return self.tail_seconds(settings) or WRITEBACK_SECONDS

    def awaits_replica(self, settings: Settings) -> bool:
        return "WAIT" in settings

    def why_not_persistent(self, settings: Settings) -> str:
        return "`appendonly yes`" if settings.get("appendonly") == "no" else ""

    def tail_seconds(self, settings: Settings) -> float:
        return EVERYSEC_SECONDS if settings.get("appendfsync") == "everysec" else 0.0

    def fencing_lag(self, settings: Settings) -> float:
        if _is_fencing_unknown(settings):
            return UNKNOWN_FENCING_SECONDS
        needs_replicas = settings.get("min-replicas-to-write", "0") != "0"
        return float(settings.get("min-replicas-max-lag", 0)) if needs_replicas else 0.0

    def advice(self, cause: str, settings: Settings, logged: str = "") -> Advice | None:
        if cause in ("unfencedPrimary", "lateDemotion"):
            return _fencing(settings)
        if cause == "asynchronousReplication" and "WAIT" in settings:
            return Advice()
        if cause == "unsyncedWrites" and self.why_not_persistent(settings):
            return ADVICE["noPersistence"]
        if cause == "noFailover" and "timeout" in logged and is_unknown("appendfsync", settings):
            return Advice("do not disable `CONFIG`, which Sentinel sends with each promotion")
        return ADVICE.get(cause)


def _is_fencing_unknown(settings: Settings) -> bool:
    """Whether a primary may refuse writes without replicas, after a time that is unread."""
    may_fence = settings.get("min-replicas-to-write") != "0"
    return bool(settings) and may_fence and is_unknown("min-replicas-max-lag", settings)


def _fencing(settings: Settings) -> Advice:
    """Ask for the settings that stop a primary without replicas, unless stricter ones are set."""
    wanted = {}
    replicas = settings.get("min-replicas-to-write", "")
    if not (replicas.isdecimal() and int(replicas)):
        wanted["min-replicas-to-write"] = "1"
    lag = settings.get("min-replicas-max-lag", "")
    if not (lag.isdecimal() and 0 < int(lag) <= FENCING_SECONDS):
        wanted["min-replicas-max-lag"] = str(FENCING_SECONDS)
    return Advice(settings=wanted)
