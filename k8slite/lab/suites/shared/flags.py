"""The flags that all suites share."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import attrs

from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.suites.shared.images import ImageArchive


@attrs.frozen(kw_only=True, slots=False)
class SuiteFlags:
    """The shared flags of a suite's command."""

    kinds: Sequence[str]
    name: str = ""
    """A running cluster. Otherwise `commands` and `files` set up a temporary `cluster`."""
    cluster: Mapping[str, Any] = attrs.field(factory=dict)
    commands: Sequence[str] = ()
    files: Sequence[str] = ()
    namespace: str = ""
    is_recursive: bool = False
    may_add_nodes: bool = False
    setup_timeout: float | None = None
    is_dry_run: bool = False
    report: Path | None = None
    save: Path | None = None
    as_json: bool = False
    words: Sequence[str] = ()
    """The command that repeats the suite, without --only."""
    archives: Sequence[ImageArchive] = ()
    jobs: int | None = None
    is_verbose: bool = False
    allows_data_loss: bool = False
    fixes: Path | None = None
    """A kustomize component to apply to the objects of `files` and `commands`."""

    def command(self, kinds: Sequence[str], passwords: Passwords, more: Sequence[str] = ()) -> str:
        """Return the command that repeats these kinds of test, with `more` words."""
        words = [*self.words, *(["--fixes", str(self.fixes)] if self.fixes else []), *more]
        line = shlex.join([*map(passwords.hide_in_message, words), "--only", ",".join(kinds)])
        # Only the whole line shows which word follows --password.
        return passwords.hide_in_message(line)
