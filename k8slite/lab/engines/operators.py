"""One record for each known operator: how its custom resource takes a fix. Pure.

An operator overwrites or rejects most changes to its pods. A record only turns a fix into fields
of the resource, and no verdict depends on whether an operator has one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from k8slite.lab.engines.interface import EMPTY, TIMEOUT_PRICE, Settings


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
    """An object that configures the operator itself, and that a variable of its pod names.

    The operator reads it only at its start, so a fix also restarts the operator.
    """

    variable: str
    kind: str
    fields: Mapping[str, Mapping[str, Any]]
    """By cause, the paths in that object and their new values."""


class Repair(NamedTuple):
    """Manual work. In its texts, `{resource}` stands for the custom resource."""

    text: str
    path: str = ""
    """The field of the resource that `text` asks to set."""
    if_set: str = ""
    """What to advise instead if the resource has that field."""


class KnownOperator(NamedTuple):
    title: str
    group: str
    """The API group of its custom resources."""
    fields: Mapping[str, Mapping[str, Any]] = EMPTY
    """By cause, the paths in the resource and their new values. They replace the engine's fix."""
    prices: Mapping[str, str] = EMPTY
    """By cause, what the fix in `fields` or `configs` costs."""
    like: Mapping[str, str] = EMPTY
    """For a cause whose usual fix the operator prevents, the cause whose settings help instead."""
    along: Mapping[str, Settings] = EMPTY
    """By cause, further settings of the servers that the engine's need under this operator."""
    settings_in: Parameters | Lines | ConfigFile | None = None
    """Where the resource takes the servers' settings."""
    overwritten: Sequence[str] = ()
    """The settings that have no effect there."""
    switches: Mapping[str, Mapping[str, Any]] = EMPTY
    """By setting, the paths and values that make the operator write it, from mild to strict.

    A fix that needs the setting gets the first field that is not in force.
    """
    repairs: Mapping[str, Repair] = EMPTY
    """By cause, the manual work that replaces the engine's fix."""
    configs: Sequence[OwnConfig] = ()
    """In the operator's order of precedence: it reads only the first that is named."""

    @property
    def paths(self) -> list[str]:
        """The fields that its fixes set to fixed values."""
        groups = (*self.fields.values(), *self.switches.values())
        return sorted({path for fields in groups for path in fields})


def _volume(path: str) -> Repair:
    if_set = f"check why `{path}` of {{resource}} gives the data directory no volume"
    return Repair(f"in {{resource}}, set `{path}`", path, if_set)


_RECREATE: Final = Repair(
    "none is known; to repair the member, delete its claim and its pod, once another member of "
    "{resource} is a healthy primary: that discards any writes that only this member has"
)
_ZALANDO_SWITCHES: Final = {
    "membersTogether": "enable_pod_antiaffinity",
    "stalePromotion": "enable_readiness_probe",
}
_ASK_SENTINEL: Final = (
    "have the application ask Sentinel for the primary, since this operator moves the Service of "
    "{resource} only while all pods are ready"
)
_PENDING: Final = "a member then stays pending while it has no node of its own"
_PAUSE: Final = "`redis-cli CLIENT PAUSE 30000 WRITE`"

_TABLE: Final = (
    KnownOperator(
        "CloudNativePG",
        "postgresql.cnpg.io",
        fields={
            "refusedConnections": {"spec.smartShutdownTimeout": 0},
            "membersTogether": {
                "spec.affinity.enablePodAntiAffinity": True,
                "spec.affinity.podAntiAffinityType": "required",
            },
        },
        prices={
            "refusedConnections": "a shutdown then aborts open transactions at once",
            "membersTogether": _PENDING,
        },
        settings_in=Parameters("spec.postgresql.parameters"),
        switches={
            "synchronous_standby_names": {
                "spec.postgresql.synchronous": {"method": "any", "number": 1},
                "spec.postgresql.synchronous.dataDurability": "required",
            }
        },
        repairs=dict.fromkeys(("memberNotRebuilt", "divergedTimeline"), _RECREATE),
    ),
    KnownOperator(
        "Zalando's Postgres operator",
        "acid.zalan.do",
        prices={"membersTogether": _PENDING},
        switches={
            "synchronous_standby_names": {
                "spec.patroni.synchronous_mode": True,
                # Otherwise Patroni empties the list while it has no standby.
                "spec.patroni.synchronous_mode_strict": True,
            }
        },
        repairs={
            # These apply only if the run could not read the configuration.
            **{
                cause: Repair(
                    f"check that the operator's configuration has `{name}: true`, and restart it"
                )
                for cause, name in _ZALANDO_SWITCHES.items()
            },
        },
        configs=(
            OwnConfig(
                "POSTGRES_OPERATOR_CONFIGURATION_OBJECT",
                "OperatorConfiguration",
                {
                    cause: {f"configuration.kubernetes.{name}": True}
                    for cause, name in _ZALANDO_SWITCHES.items()
                },
            ),
            OwnConfig(
                "CONFIG_MAP_NAME",
                "ConfigMap",
                {cause: {f"data.{name}": "true"} for cause, name in _ZALANDO_SWITCHES.items()},
            ),
        ),
        settings_in=Parameters("spec.postgresql.parameters"),
    ),
    KnownOperator(
        "mariadb-operator",
        "k8s.mariadb.com",
        switches={"sync_binlog": {"spec.replication.syncBinlog": 1}},
    ),
    KnownOperator(
        "OT-CONTAINER-KIT's redis-operator",
        "redis.redis.opstreelabs.in",
        like=dict.fromkeys(("returnedPrimary", "lossyHandover"), "unfencedPrimary"),
        along={"unfencedPrimary": {"repl-ping-replica-period": "1", "repl-timeout": "5"}},
        repairs={
            "staleService": Repair(
                f"{_ASK_SENTINEL}; if the database has no Sentinels, add them with `spec.sentinel`",
                "spec.sentinel",
                _ASK_SENTINEL,
            ),
            "ephemeralData": _volume("spec.storage.volumeClaimTemplate"),
        },
        settings_in=ConfigFile("spec.redisConfig.additionalRedisConfig", "redis-additional.conf"),
    ),
    KnownOperator(
        "Freshworks' or Spotahome's redis-operator",
        "databases.spotahome.com",
        like={"returnedPrimary": "unfencedPrimary"},
        repairs={
            # `min-replicas-to-write` helps only if the replicas leave the former primary at once.
            "lossyHandover": Repair(
                f"copy the operator's ConfigMap with `shutdown.sh`, run {_PAUSE} in it before the "
                "failover, and name the copy in `spec.redis.shutdownConfigMap` of {resource}",
                "spec.redis.shutdownConfigMap",
                "{resource} has its own `shutdown.sh` in `spec.redis.shutdownConfigMap`: check "
                f"that it runs {_PAUSE} before the failover",
            ),
            "ephemeralData": _volume("spec.redis.storage.persistentVolumeClaim"),
            "slowFailover": Repair(
                "in {resource}, lower `down-after-milliseconds` in `spec.sentinel.customConfig`; "
                f"{TIMEOUT_PRICE}"
            ),
        },
        settings_in=Lines("spec.redis.customConfig"),
        # It sends them with CONFIG SET, after a restarted server has loaded its snapshot.
        overwritten=("appendonly", "appendfsync"),
    ),
)
OPERATORS: Final = {operator.group: operator for operator in _TABLE}
