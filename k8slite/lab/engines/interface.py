"""The interface of a database engine. Pure.

The handshake program imports this package in every pod, so it uses only the standard library.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final, NamedTuple

Settings = Mapping[str, str]
"""What the engine's client reports under `settings`. An unread setting is unknown, not off."""
Ask = Callable[[bytes], bytes]
"""Sends a request on a new connection, and returns the start of the reply, or b"" for none."""

UNKNOWN: Final = "unknown"
"""What a client reports for a setting that it may not read."""
EMPTY: Final[Mapping[str, Any]] = MappingProxyType({})
WRITEBACK_SECONDS: Final = 35.0
"""How long Linux may keep a write in memory, by default, if nobody syncs it."""
SYNC_PRICE: Final = "each write then waits for the disk"
TIMEOUT_PRICE: Final = "a brief stall can then cause a needless failover"
NEVER: Final = re.compile(r"(?!)")
ON: Final = ("1", "true", "yes", "on")


def is_unknown(name: str, settings: Settings) -> bool:
    return settings.get(name, UNKNOWN) == UNKNOWN


class Advice(NamedTuple):
    """An engine's fix for a cause. The checker drops the values that are in force already."""

    text: str = ""
    """Work that no setting expresses, as a command: "run `pg_rewind` before it rejoins"."""
    settings: Settings = EMPTY
    """The servers' settings, with their new values."""
    client: Settings = EMPTY
    """The variables with which the built-in client behaves as `text` asks of the application."""
    remark: str = ""
    """What follows the sentence about `settings`."""


class Refusal(NamedTuple):
    """The log line with which a member refuses to rejoin, and what it means."""

    pattern: re.Pattern[str]
    cause: str
    text: str
    fix: str


class Watch(NamedTuple):
    """What a monitor knows about one database."""

    name: str
    primary: str
    """The primary's address or host name."""
    is_idle: bool
    """Whether it cannot reach that primary."""
    replicas: int
    peers: int
    detection_seconds: float


class Monitor:
    """A separate server that fails the database over, and tells clients which member leads.

    The engine's client reports it with the role `monitor`, and its databases as `groups`.
    """

    title: str
    """In lower case, it also names its containers and its section of a custom resource."""
    port: int
    client: str
    """The built-in client that asks it for the primary."""
    password_variable: str
    advice: Mapping[str, Advice] = MappingProxyType({})
    """By cause, the fixes that take the place of the engine's if the database has this monitor."""

    def watch_of(self, group: Mapping[str, str]) -> Watch:
        raise NotImplementedError

    def settings_of(self, watch: Watch) -> Settings:
        """Its own settings that `advice` names."""
        raise NotImplementedError

    def login_env(self, group: str, user: str, password: str) -> dict[str, str]:
        """The variables with which `client` logs in to a monitor, and asks about a group."""
        raise NotImplementedError

    def own_env(self) -> dict[str, str]:
        """The variables that `client` implies."""
        raise NotImplementedError

    def endpoint_env(self, group: str) -> dict[str, str]:
        """The variables with which a client asks about a group, or with "" asks no monitor."""
        raise NotImplementedError

    def is_asked(self, env: Mapping[str, str]) -> bool:
        """Whether a client with these variables asks a monitor."""
        raise NotImplementedError


def is_on(env: Mapping[str, str], name: str) -> bool:
    return env.get(name, "").strip().lower() in ON


class Engine:
    """A database server's protocol and behaviour. A subclass overrides what applies to it."""

    name: str = ""
    """Its name in journals and in `--engine`. Its client is `workloads/clients/NAME_client.py`."""
    title: str = "the database"
    aliases: Sequence[str] = ()
    """Compatible servers, which `--engine` accepts too."""
    programs: str = NEVER.pattern
    """A regular expression for its containers, its images, and its section of a custom resource."""

    # The client

    library: str = ""
    package: str = ""
    """The pip package that provides `library`."""
    variables: Sequence[str] = ()
    """The client's variables, besides those that all clients have."""
    switches: Sequence[str] = ()
    """Those of its `variables` that are true or false."""
    suite_env: Mapping[str, str] = EMPTY
    """What `chaos database` sets for the client."""
    why_no_certificate: str = ""
    """Why the client ignores CLIENT_TLS_CERT, or "" if it uses it."""
    creates_data: bool = False
    """Whether the client creates its stream or queue in `setup`, and answers `leader` for it."""

    @property
    def clients(self) -> Mapping[str, tuple[str, ...]]:
        """The names under which a load selects the client, each with its arguments."""
        return {self.name: ()}

    # The handshake

    port: int = 0
    tls_ports: Sequence[int] = ()
    """Further ports on which it is usually found behind TLS."""
    peer_ports: Sequence[int] = ()
    """Ports for replication, on which it would take a handshake for a broken peer."""
    refusal: str = ""
    """Why a port for which `refuses` holds cannot be tested, as the end of a sentence."""

    def speaks(self, ask: Ask) -> bool:
        """Whether a port speaks this engine's protocol. It must not need a login."""
        return False

    def refuses(self, ask: Ask) -> bool:
        """Whether a port that speaks no known protocol is this engine, set to refuse clients."""
        return False

    # The data

    data_files: re.Pattern[str] = NEVER
    """The data and log files that a server keeps open."""
    works_in_data_directory: bool = True
    log_link: str = ""
    """A name in the data directory that may link to the directory of the log."""

    # Logins

    default_user: str = ""
    """The user to try with a password, if the client's default does not take one."""
    superuser: re.Pattern[str] = NEVER
    """The name of its superuser's password, unless that contains `root`, `super` or `admin`."""
    configured_password: re.Pattern[str] = NEVER
    """Finds a password, as its first group, in a configuration file or a command."""
    cluster_labels: Sequence[str] = ()
    """The labels with which an operator ties the Secrets of a database's users to its pods."""
    logs_in_to_database: bool = False
    """Whether a login needs the name of a database to which its user has access."""

    # Roles

    monitor: Monitor | None = None
    agents: Mapping[str, str] = EMPTY
    """The failover managers that run in a member's pod, by a word of its command or variables."""
    reconnect_seconds: float = 0.0
    """How long a healthy replica waits by default before it tries to reach its primary again."""

    @property
    def monitor_title(self) -> str:
        return self.monitor.title if self.monitor else "monitor"

    def elected_by(self, settings: Settings) -> str:
        """Name what elects a new primary inside the servers, or return ""."""
        return ""

    def writes_anywhere(self, settings: Settings) -> bool:
        """Whether a client that is given any member's address can write."""
        return False

    def has_spreading_proxies(self, settings: Settings) -> bool:
        """Whether a proxy that takes writes may answer a query from any member."""
        return False

    # Promises

    sync_promise: str = ""
    """Names the settings of `syncing`, as in "appendfsync always promises no loss"."""
    undoes_writes: bool = True
    """Whether a former primary can discard the writes that its successor never received."""
    replicates_unsynced: bool = True
    """Whether a replica can receive a write before it is on the primary's disk."""

    def syncing(self, settings: Settings) -> Mapping[str, Sequence[str]]:
        """The values with which a server syncs each write before it answers, the best first."""
        return {}

    def unsynced_seconds(self, settings: Settings) -> float:
        """How many seconds of writes a power loss can take, if `syncing` is not in force."""
        return math.inf

    def awaits_replica(self, settings: Settings) -> bool:
        """Whether a write is acknowledged only once another member has it."""
        return bool(self.replication_promise(settings))

    def replication_promise(self, settings: Settings) -> str:
        """Name what promises that a failover loses no acknowledged write, or return ""."""
        return ""

    def unread_promises(self, settings: Settings) -> Sequence[str]:
        """The settings that could not be read, and on which `replication_promise` depends.

        `settings` is empty if the member did not answer. An engine whose promise depends on its
        settings must override this, or unread settings would excuse a loss.
        """
        return ()

    def why_not_persistent(self, settings: Settings) -> str:
        """Name the missing setting if a mere restart loses the data, or return ""."""
        return ""

    def tail_seconds(self, settings: Settings) -> float:
        """How many seconds of writes a crash of the process alone can lose."""
        return 0.0

    def fencing_lag(self, settings: Settings) -> float:
        """After how many seconds without replicas a primary refuses writes, or 0 if unknown."""
        return 0.0

    # Log patterns

    discarded: re.Pattern[str] = NEVER
    """What a server logs when it gives up its data, or starts without any."""
    promoted: re.Pattern[str] = NEVER
    demoted: re.Pattern[str] = NEVER
    aborted: re.Pattern[str] = NEVER
    """What a failover manager logs when it gives up a failover."""
    diverged: re.Pattern[str] = NEVER
    """What a replica logs if it has transactions that its primary lacks."""
    client_noise: re.Pattern[str] = NEVER
    """The warnings and errors that k8slite's own clients cause. They are never quoted."""
    refusals: Sequence[Refusal] = ()

    @property
    def log_patterns(self) -> list[re.Pattern[str]]:
        own = [self.discarded, self.promoted, self.demoted, self.aborted, self.diverged]
        patterns = [*own, *(refusal.pattern for refusal in self.refusals)]
        return [pattern for pattern in patterns if pattern is not NEVER]

    # Fixes

    separator: str = " = "
    """What stands between a name and its value in the server's configuration file."""
    prices: Mapping[str, str] = EMPTY
    """What each setting that a fix names costs. A test must apply each to the real server."""

    def advice(self, cause: str, settings: Settings, logged: str = "") -> Advice | None:
        """The fix for a cause, or None for the usual one. `logged` is the line that shows it."""
        return None

    def why_no_primary(self, settings: Settings) -> str:
        """Explain a database that has no primary long after all members are back, or return ""."""
        return ""
