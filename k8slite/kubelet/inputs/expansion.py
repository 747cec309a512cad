"""Expands `$(NAME)` in commands, arguments and variables. Pure; like Kubernetes' expansion.Expand.

`$(NAME)` becomes the variable's value, `$$` becomes `$`, and unknown names are left unchanged.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from k8slite.kubelet.inputs.allowance import Allowance
from k8slite.kubelet.runtime.interface import ConfigFailure

_REFERENCE = re.compile(r"\$\$|\$\(([^)]*)\)")


def expand_path(text: str, variables: Mapping[str, str]) -> str:
    """Expand `$(NAME)` references in a path. Raises ConfigFailure for unknown names."""
    for match in _REFERENCE.finditer(text, 0, text.rfind(")") + 1):
        if match[1] is not None and match[1] not in variables:
            raise ConfigFailure(f'missing value for "{match[1]}"')
    return expand(text, variables)


def expand_words(words: Iterable[str] | None, variables: Mapping[str, str]) -> tuple[str, ...]:
    """Expand `$(NAME)` references in arguments. Raises ConfigFailure if they grow too long."""
    allowance = Allowance("arguments")
    return tuple(allowance.take(expand(word, variables)) for word in words or ())


def expand(text: str, variables: Mapping[str, str]) -> str:
    """Expand `$(NAME)` references. Raises ConfigFailure if the result would be too long."""
    allowance = Allowance("expanded variables")

    def value(match: re.Match[str]) -> str:
        return "$" if match[1] is None else allowance.take(variables.get(match[1], match[0]))

    end = text.rfind(")") + 1  # after it, each "$(" would search all the rest
    return _REFERENCE.sub(value, text[:end]) + text[end:].replace("$$", "$")
