"""One record for each known operator: how its custom resource takes a fix. Pure.

An operator overwrites or rejects most changes to its pods. A record only turns a fix into fields
of the resource, and no verdict depends on whether an operator has one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from k8slite.lab.engines.interface import EMPTY, Settings

UNREPLICATED: Final = ("asynchronousReplication", "unfencedPrimary", "lateDemotion")
"""The causes that synchronous replication removes."""


class Parameters(NamedTuple):
    """A field that maps the names of the servers' settings to their values."""

    path: str


class Lines(NamedTuple):
    """A field that lists settings as in the servers' configuration file."""

    path: str


class ConfigFile(NamedTuple):
    """A field that names a ConfigMap, whose `key` the servers include in their configuration."""

    path: str
    key: str


class OwnConfig(NamedTuple):
    """An object that configures the operator itself, and that a variable of its pod names."""

    variable: str
    kind: str
    fields: Mapping[str, Mapping[str, Any]]
    """By cause, the paths in that object and their new values."""


class KnownOperator(NamedTuple):
    title: str
    group: str
    """The API group of its custom resources."""
    fields: Mapping[str, Mapping[str, Any]] = EMPTY
    """By cause, the paths in the resource and their new values. They replace the engine's fix."""
    like: Mapping[str, str] = EMPTY
    """For a cause whose usual fix the operator prevents, the cause whose settings help instead."""
    along: Mapping[str, Settings] = EMPTY
    """By cause, further settings of the servers that the engine's need under this operator."""
    settings_in: Parameters | Lines | ConfigFile | None = None
    """Where the resource takes the servers' settings."""
    overwritten: Sequence[str] = ()
    """The settings that have no effect there."""
    repairs: Mapping[str, str] = EMPTY
    """By cause, the manual work that replaces the engine's fix."""
    configs: Sequence[OwnConfig] = ()

    @property
    def paths(self) -> list[str]:
        """The fields that its fixes set to fixed values."""
        return sorted({path for fields in self.fields.values() for path in fields})


_RECREATE: Final = (
    "none is known; to repair the member, delete its claim and its pod, once another member is a "
    "healthy primary: that discards any writes that only this member has"
)
_ZALANDO_SWITCHES: Final = {
    "membersTogether": "enable_pod_antiaffinity",
    "stalePromotion": "enable_readiness_probe",
}
_ANY_ONE: Final = {"method": "any", "number": 1}

_TABLE: Final = (
    KnownOperator(
        "CloudNativePG",
        "postgresql.cnpg.io",
        fields={
            **{cause: {"spec.postgresql.synchronous": _ANY_ONE} for cause in UNREPLICATED},
            "refusedConnections": {"spec.smartShutdownTimeout": 0},
            "membersTogether": {"spec.affinity.podAntiAffinityType": "required"},
        },
        settings_in=Parameters("spec.postgresql.parameters"),
        overwritten=("synchronous_standby_names",),
        repairs=dict.fromkeys(("memberNotRebuilt", "divergedTimeline"), _RECREATE),
    ),
    KnownOperator(
        "Zalando's Postgres operator",
        "acid.zalan.do",
        fields={cause: {"spec.patroni.synchronous_mode": True} for cause in UNREPLICATED},
        repairs={
            **{
                cause: f"set `{name}: true` in the operator's configuration"
                for cause, name in _ZALANDO_SWITCHES.items()
            },
            "slowFailover": "lower `ttl`, `loop_wait` and `retry_timeout` in `spec.patroni`",
        },
        configs=(
            OwnConfig(
                "CONFIG_MAP_NAME",
                "ConfigMap",
                {cause: {f"data.{name}": "true"} for cause, name in _ZALANDO_SWITCHES.items()},
            ),
            OwnConfig(
                "POSTGRES_OPERATOR_CONFIGURATION_OBJECT",
                "OperatorConfiguration",
                {
                    cause: {f"configuration.kubernetes.{name}": True}
                    for cause, name in _ZALANDO_SWITCHES.items()
                },
            ),
        ),
        overwritten=("synchronous_standby_names",),
        settings_in=Parameters("spec.postgresql.parameters"),
    ),
    KnownOperator(
        "OT-CONTAINER-KIT's redis-operator",
        "redis.redis.opstreelabs.in",
        like=dict.fromkeys(("returnedPrimary", "lossyHandover"), "unfencedPrimary"),
        along={"unfencedPrimary": {"repl-ping-replica-period": "1", "repl-timeout": "5"}},
        repairs={
            "staleService": "have the application ask Sentinel for the primary, since this "
            "operator moves its Service only while all pods are ready; if the database has no "
            "Sentinels, add them with `spec.sentinel`",
            "ephemeralData": "set `spec.storage.volumeClaimTemplate`",
        },
        settings_in=ConfigFile("spec.redisConfig.additionalRedisConfig", "redis-additional.conf"),
    ),
    KnownOperator(
        "Freshworks' or Spotahome's redis-operator",
        "databases.spotahome.com",
        like={"returnedPrimary": "unfencedPrimary"},
        repairs={
            # `min-replicas-to-write` helps only if the replicas leave the former primary at once.
            "lossyHandover": "copy the operator's ConfigMap with `shutdown.sh`, run `redis-cli "
            "CLIENT PAUSE 30000 WRITE` in it before the failover, and name the copy in "
            "`spec.redis.shutdownConfigMap`",
            "ephemeralData": "set `spec.redis.storage.persistentVolumeClaim`",
            "slowFailover": "lower `down-after-milliseconds` in `spec.sentinel.customConfig`",
        },
        settings_in=Lines("spec.redis.customConfig"),
        # It sends them with CONFIG SET, after a restarted server has loaded its snapshot.
        overwritten=("appendonly", "appendfsync"),
    ),
)
OPERATORS: Final = {operator.group: operator for operator in _TABLE}
