"""Small checks that many kinds share. Each appends to a list of errors and returns nothing."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from typing import Any, TypeVar

from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from k8slite.api.validation.objectmeta import validate_labels
from k8slite.api.values import names, quantity

Errors = list[FieldError]
T = TypeVar("T")

NOT_NEGATIVE = "must be greater than or equal to 0"
POSITIVE = "must be greater than 0"


def with_repeats(
    items: Iterable[T], key: Callable[[T], Hashable] = lambda item: item
) -> Iterator[tuple[int, T, bool]]:
    """Yield (index, item, whether it is a duplicate) for each item, in linear time."""
    first: dict[Hashable, int] = {}
    return ((i, item, first.setdefault(key(item), i) != i) for i, item in enumerate(items))


def check_all(messages: Iterable[str], path: str, value: Any, errors: Errors) -> None:
    for message in messages:
        errors.append(invalid_value(path, value, message))


def not_negative(value: int | None, path: str, errors: Errors) -> None:
    if value is not None and value < 0:
        errors.append(invalid_value(path, value, NOT_NEGATIVE))


def positive(value: int | None, path: str, errors: Errors) -> None:
    if value is not None and value <= 0:
        errors.append(invalid_value(path, value, POSITIVE))


def one_of(value: Any, supported: Collection[str], path: str, errors: Errors) -> None:
    """Add an error unless the value is in `supported`, which it lists in the given order."""
    if value not in supported:
        errors.append(not_supported(path, value, supported))


def required_one_of(value: Any, supported: Collection[str], path: str, errors: Errors) -> None:
    if value not in supported:
        errors.append(not_supported(path, value, supported) if value else required(path))


def required_name(
    name: str | None, check: Callable[[str], Iterable[str]], path: str, errors: Errors
) -> None:
    """Validate a required name. `check` returns its syntax errors."""
    if name:
        check_all(check(name), path, name, errors)
    else:
        errors.append(required(path))


def unique(value: T, seen: set[T], path: str, errors: Errors) -> None:
    """Add an error if the value is already in `seen`, then add it to `seen`."""
    if value in seen:
        errors.append(duplicate(path, value))
    seen.add(value)


def port_number(value: int, path: str, errors: Errors) -> None:
    if not 1 <= value <= 65535:
        errors.append(invalid_value(path, value, "must be between 1 and 65535, inclusive"))


def port_number_or_name(value: Any, path: str, errors: Errors) -> None:
    if isinstance(value, int):
        port_number(value, path, errors)
    else:
        check_all(names.check_port_name(value), path, value, errors)


_PATH = r"[A-Za-z0-9/\-._~%!$&'()*+,;=:]+"


def domain_prefixed_path(text: str, path: str, errors: Errors) -> None:
    """Validate a domain-prefixed path such as `acme.io/foo`."""
    if not text:
        errors.append(required(path))
        return
    domain, _, rest = text.partition("/")
    if not domain or not rest:
        detail = 'must be a domain-prefixed path (such as "acme.io/foo")'
        errors.append(invalid_value(path, text, detail))
        return
    check_all(names.check_dns_subdomain(domain), path, domain, errors)
    if re.fullmatch(_PATH, rest) is None:
        errors.append(
            invalid_value(path, rest, f"Invalid path (regex used for validation is '{_PATH}')")
        )


def label_selector(selector: Obj, path: str, errors: Errors) -> None:
    """Validate the labels and expressions of a LabelSelector."""
    if selector.get("matchLabels"):
        validate_labels(selector["matchLabels"], f"{path}.matchLabels", errors)
    for i, expression in enumerate(selector.get("matchExpressions") or ()):
        at = f"{path}.matchExpressions[{i}]"
        operator = expression.get("operator", "")
        values = expression.get("values") or []
        if operator in ("In", "NotIn"):
            if not values:
                errors.append(
                    required(f"{at}.values", "must be specified when `operator` is 'In' or 'NotIn'")
                )
        elif operator in ("Exists", "DoesNotExist"):
            if values:
                detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
                errors.append(forbidden_field(f"{at}.values", detail))
        else:
            errors.append(
                invalid_value(f"{at}.operator", operator, "not a valid selector operator")
            )
        key = expression.get("key", "")
        check_all(names.check_qualified_name(key), f"{at}.key", key, errors)
        for j, value in enumerate(values):
            check_all(names.check_label_value(value), f"{at}.values[{j}]", value, errors)


def int_or_percent(value: Any, path: str, errors: Errors) -> None:
    if isinstance(value, str):
        if not names.is_percent(value):
            message = names.check_percent(value)[0]
            errors.append(invalid_value(path, value, message))
    elif value < 0:
        errors.append(invalid_value(path, value, NOT_NEGATIVE))


def percent_value(value: Any) -> int | None:
    """Parse a percentage such as "50%" into 50, or return None for other values."""
    return int(value[:-1]) if isinstance(value, str) and names.is_percent(value) else None


def is_zero(value: Any) -> bool:
    """Return whether an int-or-percent value is zero. Non-numeric text counts as zero."""
    percent = percent_value(value)
    if percent is None and isinstance(value, str):
        return not re.fullmatch(r"[+-]?0*[1-9][0-9]*", value)
    return not (value if percent is None else percent)


def not_more_than_100_percent(value: Any, path: str, errors: Errors) -> None:
    percent = percent_value(value)
    if percent is not None and percent > 100:
        errors.append(invalid_value(path, value, "must not be greater than 100%"))


def quantity_not_negative(text: str, path: str, errors: Errors) -> None:
    if quantity.parse(text) < 0:
        errors.append(invalid_value(path, text, NOT_NEGATIVE))
