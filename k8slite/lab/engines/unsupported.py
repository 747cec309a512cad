"""Recognizes the well-known engines that have no module, so that nobody waits for them. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

from k8slite.lab.engines import ENGINES

PROGRAMS: Final = {
    "Redpanda": "redpanda",
    "Pulsar": "pulsar",
    "Cassandra": "cassandra|k8ssandra",
    "ScyllaDB": "scylla(?:db)?",
    "Elasticsearch": "elasticsearch",
    "OpenSearch": "opensearch",
    "Solr": "solr",
    "ClickHouse": "clickhouse",
    "CouchDB": "couchdb",
    "Couchbase": "couchbase",
    "Neo4j": "neo4j",
    "SQL Server": "mssql",
    "FoundationDB": "foundationdb",
    "Memcached": "memcached",
    "MinIO": "minio",
    "Milvus": "milvus",
    "Qdrant": "qdrant",
    "Consul": "consul",
    "ZooKeeper": "zookeeper",
}
"""A word of each engine's images, commands or API groups. One that serves others comes last."""


def _has_word(pattern: str, text: str) -> bool:
    return bool(re.search(rf"(?i)(?<![a-z])(?:{pattern})(?![a-z])", text))


def unsupported_in(text: str) -> str:
    """Name the engine without a module that an image, a command or an API group mentions."""
    supported = {engine.title for engine in ENGINES.values()}
    missing = (title for title in PROGRAMS if title not in supported)
    return next((title for title in missing if _has_word(PROGRAMS[title], text)), "")


def suggests_supported(text: str, ports: Collection[int]) -> bool:
    engines = ENGINES.values()
    return any(e.port in ports or re.search(e.programs, text, re.IGNORECASE) for e in engines)


def advice_about(title: str) -> str:
    return (
        f"{title} is not supported without a client of your own: adapt the template that "
        "`k8slite chaos client` prints, and pass its command with --client "
        "(docs/testing/clients.md)"
    )
