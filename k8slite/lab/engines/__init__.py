"""What the lab knows about particular databases, brokers and their operators. Pure.

interface.py broker.py          define `Engine`, and extend it for message brokers
redis.py postgresql.py mysql.py mongodb.py etcd.py
                                one database each
nats.py rabbitmq.py kafka.py    one broker each
operators.py unsupported.py     the known operators, and the engines that have no module
directories.py                  a program that finds a running server's data by its open files

No other code of the lab branches on an engine or an operator.

This package lies below the journal, because redaction must spare the engines' log patterns. So an
engine returns plain `Advice`, which `lab/kits/database/fixes.py` compares with the run's settings.

To add an engine, take MongoDB as a model:

1. Write its client in `lab/workloads/clients`, with the official driver as its only dependency.
   Besides the workloads' operations, it answers `status` with the fields of `Status`
   (`lab/workloads/application/status.py`), `read-member` with its own member's set, and `drop`.
   Answer `fail` only if a write has certainly not happened.
2. Subclass `Engine` in a new module. It needs a `name`, a `title`, its `programs`, the driver, a
   `port`, and `speaks` for the handshake. Then override what applies: who elects the primary, what
   the settings promise, the log patterns, and `advice` for each cause that a setting fixes. Each
   advised setting needs its price in `prices`, and a case in `tests/accuracy/databases/cures.py`.
3. Add it to the table below. The flags, the help and the scenario schema follow from that.
4. Add the driver to the `clients` and `dev` extras, a server to
   `tests/k8slite/lab/workloads/clients/servers.py`, and a safe and an unsafe case to
   `tests/accuracy/databases`. Describe the engine in the manual, and run `make lock docs`.

A message broker subclasses `Broker` instead, whose docstring says how its client differs. Take NATS
as a model. Its failure and fix become a `KnownAnswer` in `tests/accuracy/databases`.

Discovery and verdicts need no knowledge of an operator, so run `chaos database` on it first. To
turn its fixes into patches, add a `KnownOperator` to `operators.py`. Then run the command that the
failed suite prints, and check that the tests pass.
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
