"""Hides the copies of known passwords in a document, without breaking its objects.

A value such as `s3cr3t-Xy` cannot be anything else, so it is hidden everywhere and in every
encoding. An ordinary word such as `admin` may also be a key, a path or a variable. It is hidden
only where it stands alone in free text.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

import attrs

from k8slite.lab.journal.secrets import vocabulary
from k8slite.lab.journal.secrets.decoding import ENCODED, ESCAPED, decodings, unescaped
from k8slite.lab.journal.secrets.literals import is_source_code
from k8slite.lab.journal.secrets.passwords import HIDDEN, NAMING_KEYS, secret_text

HIDDEN_BASE64: Final = base64.b64encode(HIDDEN.encode()).decode()
STRUCTURAL_KEY: Final = re.compile(
    "|".join(NAMING_KEYS) + r"|\w*(?:Name|Path|Policy|Selector|Port|Ref)|key|path|port|type|scheme"
    r"|protocol|rules|file|skip|maintenance"
)
"""Matches the fields that identify something, and so must keep an ordinary word."""
FREE_KEYS: Final = ("data", "binaryData", "annotations", "env", "headers", "parameters")
"""The mappings whose keys the user chooses, so that they say nothing about the values."""
KEYWORD_KEY: Final = re.compile(
    r"\w*(?:Policy|Modes?|Type|[sS]cheduler)|action|after|answer|at|attr|before|change|client"
    r"|connections|database|delivery|device|direction|effect|error|fault|following|ipFamilies"
    r"|isolation|kind|mistake|mode|moment|operator|phases|podPhaseSelectors|protocol|proxy|role"
    r"|scheme|shape|start|status|target|then|type|use|verbs?|window"
)
"""Matches the typed fields whose values are keywords of Kubernetes or of the scenario format."""
SETTING_KEY: Final = re.compile(
    r"(?i)(?:port|name|namespace|database|db|env|environment|level|mode|region|type|provider|driver|scheme"
    r"|protocol|(?<![a-z])(?:pg|db)?user|(?-i:User))$"
)
"""Leaves out keys such as `superuser`, which may name the account whose password they hold."""
ADDRESS_KEY: Final = re.compile(r"(?i)(?:host|hostname|addr|address)$")
ADDRESS: Final = re.compile(r"[a-z0-9-]+(?:(?:\.[a-z0-9-]+)+(?::\d{1,5})?|:\d{1,5})")
CREDENTIAL_KEY: Final = re.compile(r"(?i)pass|pwd|secret|token|(?:pin|pw|key|code|otp)$")
SWITCHES: Final = frozenset(("true", "false", "True", "False", "yes", "off", "none", "None"))
AMOUNT: Final = re.compile(r"\d{1,5}|(?:\d{1,4}(?:ms|s|m|h))+")
NAME_FIELDS: Final = ("user", "username", "database", "host", "lease", "label", "container")
NAME_VARIABLE: Final = re.compile(r"(?:^|_|^PG)(?:USER|USERNAME|DATABASE|DB|NAME|HOST)$")
SECRET_COPY: Final = re.compile(r"""\b(?:data|stringData)\\*["']?:""")


def is_ordinary(password: str) -> bool:
    """Whether a password could also be a word or a number with another meaning."""
    return bool(re.fullmatch(r"[A-Za-z][a-z]{,11}|[A-Z]{,12}|\d{,7}|.{,4}", password.strip()))


def looks_random(password: str) -> bool:
    """Whether a value is too irregular to be a name that somebody chose."""
    return len(re.findall(r"[A-Za-z]\d+(?=[A-Za-z])", password)) >= 3


def _mappings_in(value: Any) -> Iterator[Mapping[str, Any]]:
    if isinstance(value, Mapping):
        yield value
    if isinstance(value, Mapping | list | tuple):
        for inner in value.values() if isinstance(value, Mapping) else value:
            yield from _mappings_in(inner)


def secret_names_in(document: Any) -> Iterator[str]:
    """Yield the names of the Secrets that a document defines or refers to."""
    for mapping in _mappings_in(document):
        match mapping:
            case (
                {"kind": "Secret" | "SealedSecret" | "ExternalSecret", "metadata": {"name": name}}
                | {"secretName": name}
                | {"secretRef": {"name": name}}
                | {"secretKeyRef": {"name": name}}
            ):
                yield str(name)


def secret_entries_in(document: Any) -> Iterator[tuple[str, str]]:
    """Yield the keys and the decoded values of all Secrets in a document."""
    for secret in (
        mapping for mapping in _mappings_in(document) if mapping.get("kind") == "Secret"
    ):
        for field in ("data", "stringData"):
            values = secret.get(field)
            for key, value in values.items() if isinstance(values, Mapping) else ():
                text = str(value or "")
                yield str(key), secret_text("".join(text.split())) if field == "data" else text


def keys_within(value: str) -> Iterator[str]:
    """Yield the random-looking words of a Secret's value, which may be a whole .env file."""
    for word in re.findall(r"[\w+-]{12,}", value):
        if looks_random(word) or all(re.search(kind, word) for kind in ("[a-z]", "[A-Z]", "[0-9]")):
            yield word


def is_setting(key: str, value: str) -> bool:
    """Whether an entry of a Secret is no credential. Both its key and its value must say so."""
    value = value.strip()
    if CREDENTIAL_KEY.search(key):
        return value in SWITCHES
    return bool(
        value in SWITCHES
        or AMOUNT.fullmatch(value)
        or (ADDRESS_KEY.search(key) and ADDRESS.fullmatch(value))
        or (SETTING_KEY.search(key) and vocabulary.is_common_setting(value))
    )


def settings_in(document: Any) -> Iterator[str]:
    """Yield the names that a document gives openly to users, databases, hosts and Leases."""
    for mapping in _mappings_in(document):
        env = mapping.get("env")
        variables = [*env.items()] if isinstance(env, Mapping) else []
        variables.append((mapping.get("name"), mapping.get("value")))
        values = [value for name, value in variables if NAME_VARIABLE.search(str(name))]
        for value in (*values, *map(mapping.get, NAME_FIELDS)):
            is_plain = isinstance(value, str) and re.fullmatch(r"[\w./=-]{1,100}", value)
            if is_plain and not looks_random(str(value)):
                yield str(value)


def without_schemas(value: Any) -> Any:
    """Copy a document without the schemas of CRDs, which are large and hold no passwords."""
    if isinstance(value, list | tuple):
        return [without_schemas(item) for item in value]
    if not isinstance(value, Mapping):
        return value
    return {
        key: without_schemas(item)
        for key, item in value.items()
        if not (key == "openAPIV3Schema" and isinstance(item, Mapping))
    }


def without_secret_entries(value: Any) -> Any:
    """Copy a document without the values that `secret_entries_in` yields."""
    if isinstance(value, list | tuple):
        return [without_secret_entries(item) for item in value]
    if not isinstance(value, Mapping):
        return value
    fields = ("data", "stringData") if value.get("kind") == "Secret" else ()
    return {
        key: without_secret_entries(item)
        for key, item in value.items()
        if not (key in fields and isinstance(item, Mapping))
    }


@attrs.frozen
class Redactor:
    """Copies documents without the known passwords."""

    _hide_distinctive: Callable[[str], str]
    _ordinary: frozenset[str]

    def redact(self, value: Any, field: str = "", *, is_typed: bool = False) -> Any:
        """`is_typed` says whether `field` is defined by Kubernetes or by the scenario format."""
        if isinstance(value, str):
            if is_typed and KEYWORD_KEY.fullmatch(field) and vocabulary.is_wording(value):
                return value  # a keyword, as in `database: postgresql`
            text = self.redact_text(value)
            is_structural = is_typed and STRUCTURAL_KEY.fullmatch(field)
            return text if is_structural else self._hide_ordinary(text, field)
        if isinstance(value, list | tuple):
            # A container's `env` is a list of typed entries, unlike that of a command.
            field = "" if field in FREE_KEYS else field
            return [self.redact(item, field, is_typed=is_typed) for item in value]
        if not isinstance(value, Mapping):
            return value
        if value.get("kind") == "Secret":
            value = _without_copies(value)
        is_typed = "apiVersion" in value or (is_typed and field not in FREE_KEYS)
        copy = {key: self.redact(item, str(key), is_typed=is_typed) for key, item in value.items()}
        if field == "binaryData":
            return {
                key: item if item == value[key] else HIDDEN_BASE64 for key, item in copy.items()
            }
        return copy

    def redact_text(self, text: str) -> str:
        """Hide the distinctive passwords, also if they are escaped, encoded or compressed."""

        def hide_encoded(found: re.Match[str]) -> str:
            return HIDDEN if any(map(self._is_leak, decodings(found[0]))) else found[0]

        def hide_escaped(found: re.Match[str]) -> str:
            return HIDDEN if self._has_password(unescaped(found[0])) else found[0]

        text = self._hide_distinctive(ENCODED.sub(hide_encoded, text))
        if (plain := unescaped(text)) == text or not self._has_password(plain):
            return text
        text = ESCAPED.sub(hide_escaped, text)
        return re.sub(r".+", hide_escaped, text)  # for a password with spaces or quotes

    def _is_leak(self, decoded: str) -> bool:
        # A whole encoded file may have an ordinary word by chance, but `user:word` does not.
        is_word = not self._ordinary.isdisjoint([decoded, decoded.strip().rpartition(":")[2]])
        return is_word or self._has_password(f"{decoded}\n{unescaped(decoded)}")

    def _has_password(self, text: str) -> bool:
        return self._hide_distinctive(text) != text

    def _hide_ordinary(self, text: str, field: str) -> str:
        for word in sorted((word for word in self._ordinary if word in text), reverse=True):
            pattern = rf"(?<![\w/.$\[-]){re.escape(word)}(?![\w/(\]-]|\.\w|[\"']? ?=|[\"']?:\s)"
            if is_source_code(text, field):
                pattern = rf"(?<=[\"']){pattern}(?=[\"'])"
            text = re.sub(pattern, HIDDEN, text)
        return text


def is_secret_copy(annotation: str) -> bool:
    """Whether an annotation of a Secret repeats its data, as those of kubectl and kapp do."""
    return any(map(SECRET_COPY.search, [annotation, *decodings(annotation)]))


def _without_copies(secret: Mapping[str, Any]) -> Mapping[str, Any]:
    """Drop the annotations in which tools copy a Secret. They may have its former values too."""
    match secret:
        case {"metadata": {"annotations": {**annotations}} as metadata}:
            kept = {key: text for key, text in annotations.items() if not is_secret_copy(str(text))}
            return {**secret, "metadata": {**metadata, "annotations": kept}}
    return secret
