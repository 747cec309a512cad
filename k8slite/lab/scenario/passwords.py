"""Collects a scenario's passwords, and redacts them from output. Pure."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.conditions.condition import Condition
from k8slite.lab.checkers.table import EXPECTATION
from k8slite.lab.journal.secrets.hiding import DOUBTFUL, Passwords
from k8slite.lab.journal.secrets.passwords import HIDDEN
from k8slite.lab.journal.secrets.redaction import HIDDEN_BASE64
from k8slite.lab.scenario.format import dump, mapping_of
from k8slite.lab.scenario.values import Scenario


def documents_of(scenario: Scenario) -> list[Any]:
    """The documents in which `Passwords` finds all passwords of a scenario."""
    store, _, argument = scenario.cluster.store.partition("=")
    is_secret = argument and store != "etcd"  # a plugin's argument may be a password
    return [*hashed_documents(scenario), *([{"password": argument}] if is_secret else [])]


def hashed_documents(scenario: Scenario) -> list[Any]:
    """The documents whose passwords a saved search's hash leaves out. They must never change."""
    return [mapping_of(scenario), dict(scenario.parameters), {"password": scenario.passwords}]


def passwords_of(*scenarios: Scenario) -> Passwords:
    """The passwords that any of these scenarios has."""
    return Passwords(*(document for each in scenarios for document in documents_of(each)))


def saved_text(
    document: Mapping[str, Any], passwords: Passwords, file: str, header: str = ""
) -> tuple[str, list[str]]:
    """Return the YAML of a file without passwords, and messages about the lines to look at."""
    passwords.learn(document)
    marked = header + dump(passwords.hide_in_file(document))
    text = marked.replace(DOUBTFUL, HIDDEN)

    def lines_with(text: str, word: str) -> list[str]:
        return [str(number) for number, line in enumerate(text.split("\n"), 1) if word in line]

    messages = []
    for word, what in ((HIDDEN, "credentials"), (HIDDEN_BASE64, "base64-encoded credentials")):
        if lines := lines_with(text, word):
            messages.append(f"note: put your {what} in place of {word} in {file}:{','.join(lines)}")
    for line in lines_with(marked, DOUBTFUL):
        advice = "a possible password was hidden; restore it if it is code or a name"
        messages.append(f"warning: {file}:{line}: {advice}")
    for number in dict.fromkeys(text.count("\n", 0, at) for at in passwords.secret_values_in(text)):
        advice = "a name or setting equals a value of a Secret; change it if it is confidential"
        messages.append(f"warning: {file}:{number + 1}: {advice}")
    return text, messages


def shown_parameters(scenario: Scenario) -> list[tuple[str, str]]:
    """The name and value of each parameter that was set, without passwords."""
    if not scenario.parameters:
        return []
    shown: dict[str, str] = passwords_of(scenario).hide_document(dict(scenario.parameters))
    return list(shown.items())


def shown_expectation(checker: Checker, passwords: Passwords) -> Mapping[str, Any]:
    """The entry of `expect` for a journal, from which the same verdict follows.

    The probes of a condition are recorded with their results, so its options no longer matter.
    Another checker may compare its options with data, and loses only what the data loses.
    """
    written: Mapping[str, Any] = EXPECTATION.write(checker)
    ways = [passwords.hide_document] if isinstance(checker, Condition) else []
    for hide in (*ways, passwords.hide_data):
        hidden: Mapping[str, Any] = hide(written)
        with contextlib.suppress(ValueError):  # the password is also a word of the format
            EXPECTATION.read(hidden)
            return hidden
    return written
