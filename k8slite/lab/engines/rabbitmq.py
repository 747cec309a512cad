"""RabbitMQ. The test's data is a quorum queue, to which it publishes with confirms. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from k8slite.lab.engines.broker import Broker
from k8slite.lab.engines.interface import Advice, Ask, Settings

AMQP_HEADER: Final = b"AMQP\0\0\x09\x01"
TICK_SECONDS: Final = 75.0
"""Erlang gives up a silent node after at most 1.25 times the default `net_ticktime`."""
DEFAULT_USER: Final = re.compile(r"(?m)^\s*default_user\s*=\s*(\S+)")
DEFAULT_PASSWORD: Final = re.compile(r"(?m)^\s*default_pass\s*=\s*(\S+)")
DEFINED_USER: Final = re.compile(r'\{[^{}]*"password"\s*:[^{}]*\}')
"""A user in a file of definitions, unless the file has only the hash of the password."""
DEFINED_FIELD: Final = re.compile(r'"(name|password)"\s*:\s*"([^"]*)"')


class RabbitMQ(Broker):
    name = "rabbitmq"
    title = "RabbitMQ"
    programs = "rabbit(?:mq)?"
    holder = "quorum queue"
    consumes = True

    library = "pika"
    package = "pika"
    variables = ("CLIENT_MANAGEMENT_PORT", "CLIENT_REPLICAS")

    port = 5672
    tls_ports = (5671,)
    peer_ports = (4369, 25672)
    data_files = re.compile(r"/quorum/[^/]+/\d+\.wal$")
    default_logins = (("guest", "guest"),)
    sync_promise = "a quorum queue with confirms"

    client_noise = re.compile(
        r"closing AMQP connection|unexpectedly closed TCP connection|pending publisher confirms"
        r"|HTTP access denied|PLAIN login refused|bad_header"
    )

    def speaks(self, ask: Ask) -> bool:
        return b"RabbitMQ" in ask(AMQP_HEADER)

    def configured_logins(
        self, text: str, variables: Mapping[str, str]
    ) -> Iterator[tuple[str, str]]:
        for password in DEFAULT_PASSWORD.findall(text):
            users = DEFAULT_USER.findall(text) or ["guest"]
            yield users[-1].strip("'"), password.strip("'")
        for user in DEFINED_USER.findall(text):
            fields = dict(DEFINED_FIELD.findall(user))
            if len(fields) == 2:
                yield fields["name"], fields["password"]

    def detection_seconds(self, settings: Settings) -> float:
        return TICK_SECONDS

    def replication_promise(self, settings: Settings) -> str:
        """A confirm means that most replicas have synced the message. No setting changes that."""
        return self.sync_promise

    def advice(self, cause: str, settings: Settings, logged: str = "") -> Advice | None:
        if cause == "noFailover" and settings.get("replicas") == "1":
            return Advice("declare the queues with three replicas", client={"CLIENT_REPLICAS": "3"})
        if cause == "memberNotRebuilt":
            return Advice(
                "after a node has lost its disk, run `rabbitmq-queues shrink NODE`, and then "
                "`rabbitmq-queues grow NODE all`"
            )
        return None
