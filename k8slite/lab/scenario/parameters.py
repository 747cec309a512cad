"""The parameters of a scenario: their values, and the references to them in its documents. Pure.

References are replaced in the parsed data, so a value can never change the structure of a file.
A scenario without `spec.parameters` has no references, whatever its texts contain.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs

from k8slite.api.encoding import yaml_codec
from k8slite.cluster.options.description import KEYS
from k8slite.cluster.settings.cluster_kind import asks_fast, overridden, why_no_kind
from k8slite.cluster.settings.mounts import with_mounts
from k8slite.cluster.settings.option_types import MOUNTS
from k8slite.grammar.documents import Unquoted
from k8slite.grammar.fields import BOOLEAN, Invalid, Key, Type, at, key_of, mapping, shown, unknown
from k8slite.lab.journal.secrets.passwords import is_password_name

NAME: Final = r"[A-Za-z_][-\w]*"
START: Final = "$(params."
REFERENCE: Final = re.compile(r"(\$?)\$\(params\.([^()\s]*)(\)?)")
"""Matches `$(params.NAME)`. A second dollar sign escapes the reference."""
SWITCHES: Final = {
    "true": True,
    "on": True,
    "yes": True,
    "false": False,
    "off": False,
    "no": False,
    "1": True,
    "0": False,
}

_SCALAR: Final = {"type": ["string", "number", "boolean"]}
_CHOICES: Final = {
    "type": ["array", "object"],
    "description": "the allowed values, or a mapping from each value to its settings",
    "items": _SCALAR,
    "additionalProperties": {"type": "object"},
}
_FIELDS: Final = {"default": _SCALAR, "choices": _CHOICES}
_LONG_FORM: Final = {"type": "object", "properties": _FIELDS, "additionalProperties": False}

PARAMETERS: Final = Type(
    lambda settings: tuple(mapping(settings).items()),
    {"type": ["object", "null"], "additionalProperties": {"anyOf": [_SCALAR, _LONG_FORM]}},
)
"""Files declare parameters in this field. `Parameters.fill_scenario` leaves what was set in it."""


def text_of(value: object) -> str:
    """Format a value as it appears on the command line or inside a string."""
    return str(value) if isinstance(value, str) else json.dumps(value, default=str)


def _plain(value: Any) -> Any:
    """Convert a value to plain data. Unlike in YAML 1.1, `on`, `off`, `yes` and `no` stay text."""
    if isinstance(value, Mapping):
        return {str(key): _plain(each) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(each) for each in value]
    if not isinstance(value, Unquoted):
        return value
    if value.lower() in ("true", "false"):
        return value.lower() == "true"
    if re.fullmatch(r"[-+.\w]+", value):
        with contextlib.suppress(ValueError, IndexError):
            if type(number := yaml_codec.load(str(value))) in (int, float):
                return number
    return str(value)


def _like(default: Any, text: str) -> Any:
    """Parse the text of a setting as a value of its default's type. Raises Invalid."""
    if isinstance(_plain(default), bool):
        if text.lower() not in SWITCHES:
            raise Invalid(f"must be true or false like its default, not {shown(text)}")
        return SWITCHES[text.lower()]
    if isinstance(_plain(default), str):
        return text
    if type(_plain(Unquoted(text))) not in (int, float):
        hint = "to allow any text, put the default in quotes"
        raise Invalid(f"must be a number like its default, not {shown(text)}: {hint}")
    return Unquoted(text)


def _scalar(value: Any) -> Any:
    if not isinstance(value, str | int | float):
        raise Invalid(f"must be a string, a number, true or false, not {shown(value)}")
    return value


def _choices_of(written: Any) -> dict[str, tuple[Any, Mapping[str, Any]]]:
    """A parameter's allowed values by their text, each with the settings that it implies."""
    if not isinstance(written, Mapping | list | tuple) or not written:
        raise Invalid("must be a list of values, or a mapping from each value to its settings")
    if not isinstance(written, Mapping):
        return {text_of(each): (_scalar(each), {}) for each in written}
    choices = {}
    names = dict.fromkeys(
        name for each in written.values() if isinstance(each, Mapping) for name in each
    )
    for value, settings in written.items():
        with at(text_of(value)):
            choices[text_of(value)] = value, mapping(settings)
            if missing := [name for name in names if name not in mapping(settings)]:
                raise Invalid(f"{missing[0]!r} is missing, which another choice has")
    return choices


def _values_of(name: str, written: Any, setting: str | None) -> dict[str, Any]:
    """Compute the values that references to one parameter expand to."""
    if not re.fullmatch(NAME, name):
        raise Invalid("a parameter name may contain only letters, digits, dashes and underscores")
    if START in text_of(written):
        raise Invalid("a parameter cannot refer to another: give it `choices` with settings")
    fields = written if isinstance(written, Mapping) else {"default": _scalar(written)}
    for key in fields:
        if key not in _FIELDS:
            raise Invalid(unknown("field", key, _FIELDS), key)
    if "choices" not in fields:
        with at("default"):
            default = _scalar(fields.get("default"))
        return {name: default if setting is None else _like(default, setting)}
    with at("choices"):
        choices = _choices_of(fields["choices"])
    default = text_of(fields.get("default", next(iter(choices))))
    if default not in choices:
        raise Invalid(unknown("choice", default, choices), "default")
    if setting is not None and setting not in choices:
        raise Invalid(unknown("choice", setting, choices))
    value, settings = choices[default if setting is None else setting]
    return {name: value, **{f"{name}.{key}": each for key, each in settings.items()}}


@attrs.define
class Parameters:
    """The parameter values for parsing a scenario. Tracks which of them are used."""

    _values: Mapping[str, Any]
    _settings: Mapping[str, str]
    _cluster: Mapping[str, Any]
    _used: set[str] = attrs.field(factory=set)

    @classmethod
    def of(cls, declared: Any, settings: Mapping[str, str], cluster: type) -> Parameters:
        """Check `spec.parameters` as it was written, and the settings against it.

        A field of the class `cluster` can be set without being declared. Raises Invalid.
        """
        fields = {key_of(field): field for field in attrs.fields(cluster)}
        values: dict[str, Any] = {}
        of_cluster = {}
        with at("spec", "parameters"):
            declared = mapping(declared)
            for name, written in declared.items():
                with at(str(name)):
                    values |= _values_of(str(name), written, settings.get(name))
            for name in settings:
                if name not in declared and name not in fields:
                    raise Invalid(unknown("parameter", name, [*declared, *fields]))
        for name in (name for name in settings if name not in declared):
            with at("spec", "cluster", name):
                value: Any = Unquoted(settings[name])
                is_switch = fields[name].metadata["type"] is BOOLEAN
                of_cluster[name] = (
                    SWITCHES.get(value.lower(), value) if is_switch else _plain(value)
                )
        return cls(values, settings, of_cluster)

    def fill_scenario(self, data: Any, is_quoted: Callable[[tuple[Key, ...]], bool]) -> Any:
        """The document of the scenario, with the values in it. Raises Invalid."""
        if not isinstance(data, Mapping) or not isinstance(data.get("spec"), Mapping):
            return data
        filled = self.fill({**data, "spec": {**data["spec"], "parameters": None}}, is_quoted)
        spec = {**filled["spec"], "parameters": self._settings}
        if self._cluster:
            with at("spec", "cluster"):
                written = mapping(spec.get("cluster"))
                spec["cluster"] = overridden(written, self._cluster)
                if written.get("mount") and self._cluster.get("mount"):  # as `up --mount` adds
                    with at("mount"):
                        lists = (MOUNTS.read(each["mount"]) for each in (written, self._cluster))
                        spec["cluster"]["mount"] = with_mounts(*lists)
                names = {key: name for name, key in KEYS.items()}
                options = {names.get(key, key): each for key, each in spec["cluster"].items()}
                if asks_fast(self._cluster) and (problem := why_no_kind(options)):
                    raise Invalid(problem)
        return {**filled, "spec": spec}

    def fill(self, data: Any, is_quoted: Callable[[tuple[Key, ...]], bool]) -> Any:
        """The data of a document, with the values in place of the references. Raises Invalid."""

        def filled(value: Any, path: tuple[Key, ...]) -> Any:
            if isinstance(value, Mapping):
                return {
                    text(key, (*path, key)): filled(each, (*path, key))
                    for key, each in value.items()
                }
            if isinstance(value, list | tuple):
                return [filled(each, (*path, index)) for index, each in enumerate(value)]
            whole = REFERENCE.fullmatch(value) if isinstance(value, str) else None
            if whole and not whole[1] and not is_quoted(path):
                with at(*path):
                    return _plain(self._value_of(whole))
            return text(value, path)

        def text(value: Any, path: tuple[Key, ...]) -> Any:
            with at(*path):
                return REFERENCE.sub(self._text_of, value) if isinstance(value, str) else value

        return filled(data, ()) if self._values else data

    def passwords(self) -> tuple[str, ...]:
        """The values of the parameters whose names say that they are passwords."""
        named = (value for name, value in self._values.items() if is_password_name(name))
        return tuple(text_of(each) for each in named if not isinstance(_plain(each), bool))

    def check_used(self) -> None:
        """Raise Invalid for a parameter that nothing refers to, since setting it does nothing."""
        for name in self._values:
            if "." not in name and name not in self._used:
                message = f"is not used: write {START}{name}) in the scenario or its manifests"
                raise Invalid(message, "spec", "parameters", name)

    def _value_of(self, reference: re.Match[str]) -> Any:
        _, name, bracket = reference.groups()
        if not bracket:
            raise Invalid(f"{reference[0]!r} must end with ')', and have no spaces")
        if name not in self._values:
            raise Invalid(unknown("parameter", name, self._values))
        self._used.add(name.partition(".")[0])
        return self._values[name]

    def _text_of(self, reference: re.Match[str]) -> str:
        if reference[1]:
            return reference[0][1:]
        value = self._value_of(reference)
        if isinstance(value, Mapping | list | tuple):
            raise Invalid(f"{reference[0]} is {shown(value)}: write it alone and without quotes")
        return text_of(value)


def allowing_references(schema: Any) -> Any:
    """The JSON Schema that also accepts a reference in place of any value within this one."""
    if isinstance(schema, list):
        return [allowing_references(each) for each in schema]
    if not isinstance(schema, Mapping):
        return schema
    wider = dict(schema)
    pattern = r"\$\(params\."
    for key in wider.keys() & {"items", "anyOf", "additionalProperties"}:
        wider[key] = allowing_references(wider[key])
    if "properties" in wider:
        inner = wider["properties"].items()
        wider["properties"] = {key: allowing_references(each) for key, each in inner}
    types = [wider["type"]] if isinstance(wider.get("type"), str) else wider.get("type", [])
    if "enum" in wider:
        wider["anyOf"] = [{"enum": wider.pop("enum")}, {"type": "string", "pattern": pattern}]
    elif "pattern" in wider:
        wider["pattern"] += f"|{pattern}"
    elif types and "string" not in types:
        wider |= {"type": [*types, "string"], "pattern": f"^{pattern}"}
    return wider
