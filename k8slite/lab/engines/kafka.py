"""Apache Kafka. The test's data is a topic with one partition. Pure."""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from k8slite.lab.engines.broker import Broker
from k8slite.lab.engines.interface import (
    SYNC_PRICE,
    WRITEBACK_SECONDS,
    Advice,
    Ask,
    Settings,
    is_unknown,
)

CORRELATION: Final = b"k8sl"
API_VERSIONS: Final = struct.pack(">ihh4sh", 10, 18, 0, CORRELATION, 0)
"""Every listener answers this request before a login."""
SERVES_PRODUCE: Final = re.compile(rb"(?s).{4}" + CORRELATION + rb"\0\0.{4}(?:.{6})*?\0\0")
"""A reply that lists the API with the key 0, which a KRaft controller lacks."""

ACKS: Final = "acks"
REPLICAS: Final = "replicas"
MIN_IN_SYNC: Final = "min.insync.replicas"
FLUSH: Final = "flush.messages"
UNCLEAN: Final = "unclean.leader.election.enable"
SESSION_TIMEOUT: Final = "broker.session.timeout.ms"
LAG_LIMIT: Final = "replica.lag.time.max.ms"
DEFAULT_MILLISECONDS: Final = {SESSION_TIMEOUT: 9_000, LAG_LIMIT: 30_000}
LAG_CHECKS: Final = 1.5
"""A leader looks for lagging followers twice within the limit."""
UNREPLICATED: Final = ("asynchronousReplication", "unfencedPrimary", "lateDemotion")

_VALUE: Final = r"""\s*=\s*\\?["']([^"'\\\n]+)"""
JAAS_USER: Final = re.compile(rf"\buser_([^\s=]+){_VALUE}")
JAAS_LOGIN: Final = re.compile(rf"""\busername{_VALUE}\\?["'][\s\\]+password{_VALUE}""")
SCRAM_USER: Final = re.compile(r"""\[name="?([^",]+)"?,password="?([^"\]]+)""")
REFERENCE: Final = re.compile(r"\$[{(]?(\w+)[})]?")
CLIENT_USERS: Final = "KAFKA_CLIENT_USERS"
CLIENT_PASSWORDS: Final = ("KAFKA_CLIENT_PASSWORDS", "client-passwords")
"""Bitnami's lists, which are separated by commas. The passwords are in a variable or a file."""


class Kafka(Broker):
    name = "kafka"
    title = "Kafka"
    programs = "kafka"
    holder = "topic"

    library = "kafka"
    package = "kafka-python"
    variables = (
        "CLIENT_ACKS",
        "CLIENT_FLUSH_MESSAGES",
        "CLIENT_MIN_INSYNC_REPLICAS",
        "CLIENT_REPLICAS",
    )

    port = 9092
    tls_ports = range(9093, 9100)
    data_files = re.compile(r"-\d+/\d{20}\.log$")
    cluster_labels = ("strimzi.io/cluster",)
    sync_promise = f"{FLUSH}=1"
    separator = "="

    discarded = re.compile(r"Truncating (?:partition k8slite\S+ with|to offset)")
    client_noise = re.compile(
        r"describe configs request|Unexpected broker id|InvalidReceiveException"
        r"|Failed authentication with|Unexpected error from .*closing connection"
    )

    def speaks(self, ask: Ask) -> bool:
        return bool(SERVES_PRODUCE.match(ask(API_VERSIONS)))

    def configured_logins(
        self, text: str, variables: Mapping[str, str]
    ) -> Iterator[tuple[str, str]]:
        if text == variables.get(CLIENT_USERS):
            passwords = next(filter(None, map(variables.get, CLIENT_PASSWORDS)), "")
            yield from zip(text.split(","), passwords.strip().split(","), strict=False)
        expanded = REFERENCE.sub(lambda match: variables.get(match[1], match[0]), text)
        for pattern in (JAAS_USER, SCRAM_USER, JAAS_LOGIN):
            logins = pattern.findall(expanded)
            yield from (login for login in logins if "placeholder" not in login[1])

    def assumed(self, members: int) -> Mapping[str, str]:
        """Producers wait for all in-sync replicas by default, since Kafka 3.0."""
        return {**super().assumed(members), "CLIENT_ACKS": "all"}

    def detection_seconds(self, settings: Settings) -> float:
        """The controller must notice the leader, and a cut-off leader its followers."""
        session, lag = (
            float(default if is_unknown(name, settings) else settings[name])
            for name, default in DEFAULT_MILLISECONDS.items()
        )
        return max(session, LAG_CHECKS * lag) / 1000

    def syncing(self, settings: Settings) -> Mapping[str, Sequence[str]]:
        return {FLUSH: ["1"]}

    def unsynced_seconds(self, settings: Settings) -> float:
        return WRITEBACK_SECONDS

    def replication_promise(self, settings: Settings) -> str:
        """Even with one required replica: a cut-off leader cannot drop the others by itself."""
        is_replicated = settings.get(ACKS) == "all" and settings.get(REPLICAS) != "1"
        return "acks=all" if is_replicated and settings.get(UNCLEAN) != "true" else ""

    def unread_promises(self, settings: Settings) -> Sequence[str]:
        return [ACKS] if is_unknown(ACKS, settings) else []

    def advice(self, cause: str, settings: Settings, logged: str = "") -> Advice | None:
        if cause in UNREPLICATED:
            return _replicating(settings)
        if cause == "unsyncedWrites":
            return _flushing(settings)
        if cause == "noFailover" and settings.get(REPLICAS) == "1":
            return Advice("create the topics with three replicas", client={"CLIENT_REPLICAS": "3"})
        if cause == "slowFailover":
            return Advice(f"lower `{SESSION_TIMEOUT}` on the controllers")
        return None


def _replicating(settings: Settings) -> Advice:
    """Without a minimum, `acks=all` is as weak as `acks=1` once the followers fall behind."""
    wishes = []
    client = {}
    if settings.get(ACKS) != "all":
        wishes.append("produce with `acks=all`")
        client["CLIENT_ACKS"] = "all"
    replicas = settings.get(REPLICAS, "")
    if settings.get(MIN_IN_SYNC) == "1" and replicas.isdecimal() and int(replicas) > 2:
        wishes.append(f"give its topics `{MIN_IN_SYNC}=2`")
        client["CLIENT_MIN_INSYNC_REPLICAS"] = "2"
    text = f"have the application {' and '.join(wishes)}" if wishes else ""
    return Advice(text, {UNCLEAN: "false"} if settings.get(UNCLEAN) == "true" else {}, client)


def _flushing(settings: Settings) -> Advice:
    """With `acks=1`, a follower that lacks the flushed messages could still become the leader."""
    text = f"give the topics `{FLUSH}=1`"
    client = {"CLIENT_FLUSH_MESSAGES": "1"}
    if settings.get(ACKS) != "all":
        text += ", and produce with `acks=all`"
        client["CLIENT_ACKS"] = "all"
    remark = f"on the brokers, `log.flush.interval.messages=1` does the same; {SYNC_PRICE}"
    return Advice(text, client=client, remark=remark)
