"""The interface of a message broker, as far as it differs from that of a database. Pure.

A broker has no primary of its own. Each test creates a stream, queue or topic, and the member that
leads it takes the place of the primary. Its client answers `status` with the role `peer`, returns
the messages of a `read` in their order, and answers `in-sync` instead of `read-member`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from k8slite.lab.engines.interface import NEVER, Ask, Engine, Settings


class Broker(Engine):
    """A replicated message broker that delivers each message at least once, and in order."""

    holder: str = "stream"
    """What it calls the thing that holds the test's messages."""
    consumes: bool = False
    """Whether a `read` takes the messages away. Clients then read in turn."""

    default_logins: Sequence[tuple[str, str]] = ()
    """The users and passwords that a new server has. They are tried last."""
    config_file: re.Pattern[str] = NEVER
    """The names of the files in a ConfigMap that `configured` may change."""

    creates_data = True
    works_in_data_directory = False

    def assumed(self, members: int) -> Mapping[str, str]:
        """The client's variables that stand for the application's choices, with their values.

        Each member gets a replica, so that a fault on any follower hits the test's data.
        """
        return {"CLIENT_REPLICAS": str(members)}

    def detection_seconds(self, settings: Settings) -> float:
        """How long it takes to notice a silent member. A fault on the leader lasts longer."""
        return 0.0

    def starts_tls(self, ask: Ask) -> bool:
        """Whether a port that `speaks` the protocol requires TLS after its greeting."""
        return False

    def configured_logins(
        self, text: str, variables: Mapping[str, str]
    ) -> Iterable[tuple[str, str]]:
        """The users and passwords in a file, a variable or a command, the likeliest first."""
        return ()

    def configured(self, text: str, settings: Settings) -> str:
        """A configuration file with these settings, or "" if they do not belong into it."""
        return ""

    def elected_by(self, settings: Settings) -> str:
        return self.title

    def writes_anywhere(self, settings: Settings) -> bool:
        return True
