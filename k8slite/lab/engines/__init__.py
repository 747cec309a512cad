"""What the lab knows about particular databases, brokers and their operators. Pure.

interface.py broker.py          define `Engine`, and extend it for message brokers
redis.py postgresql.py mysql.py mongodb.py etcd.py
                                one database each
nats.py rabbitmq.py kafka.py    one broker each
operators.py unsupported.py     the known operators, and the engines that have no module
directories.py                  a program that finds a running server's data by its open files

No other code of the lab branches on an engine or an operator. CONTRIBUTING.md has the recipes.
"""

from __future__ import annotations

from typing import Final

from k8slite.lab.engines import etcd, kafka, mongodb, mysql, nats, postgresql, rabbitmq, redis
from k8slite.lab.engines.interface import Engine

_TABLE: Final = (
    redis.Redis(),
    postgresql.PostgreSQL(),
    mysql.MySQL(),
    mongodb.MongoDB(),
    etcd.Etcd(),
    nats.NATS(),
    rabbitmq.RabbitMQ(),
    kafka.Kafka(),
)
ENGINES: Final[dict[str, Engine]] = {engine.name: engine for engine in _TABLE}


def engine_named(name: str) -> Engine:
    """A journal of a later release may name an engine that this one knows nothing about."""
    return ENGINES.get(name) or Engine()


def client_names() -> list[str]:
    """The names of all built-in clients, as in a load's `client`."""
    return sorted(name for engine in _TABLE for name in engine.clients)
