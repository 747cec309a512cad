"""Finds the files of a Python environment that a chosen set of packages does not need.

Only files known to belong to other packages are listed, so a file with no recorded owner stays in
the image.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final

import attrs

from k8slite.kubelet.images.host_files import CannotBuild

if TYPE_CHECKING:
    from importlib.metadata import Distribution

REQUIREMENT: Final = re.compile(r"\s*([\w.-]*)\s*(?:\[([^\]]*)\])?")
EXTRA: Final = re.compile(r"""extra\s*==\s*["']([^"']+)""")
DISTUTILS_HOOK: Final = "distutils-precedence.pth"
"""Imports setuptools' `_distutils_hack` at each start. Debian's metadata does not list the file."""


@attrs.frozen
class Selection:
    """The Python packages to leave out of an image.

    `unneeded` holds top-level names in site-packages. `has_editable` is true if a required package
    is installed elsewhere.
    """

    unneeded: frozenset[str] = frozenset()
    has_editable: bool = True


def select(wanted: Sequence[str], search_path: list[str]) -> Selection:
    """Work out which installed packages are required. Raises CannotBuild.

    `wanted` lists package names, optionally with pip-style extras.

    A requirement that is not installed is left out, since it may be for another platform.
    """
    from importlib.metadata import distributions

    found = [each for each in distributions(path=search_path) if "Name" in each.metadata]
    installed = {normal_name(each.name): each for each in reversed(found)}
    needs = [need for text in wanted for need in needs_of(text)]
    if missing := [name for name, _ in needs if name not in installed]:
        raise CannotBuild(f"the package {missing[0]!r} is not installed in the Python environment")
    for name, extra in needs:  # the list grows to all requirements
        for text in installed[name].requires or ():
            if extra in (list(map(normal_name, EXTRA.findall(text))) or [""]):
                needs += [n for n in needs_of(text) if n[0] in installed and n not in needs]
    needed = [installed[name] for name, _ in needs]
    origins = (each.read_text("direct_url.json") or "" for each in needed)
    return Selection(_tops(found) - _tops(needed), any('"editable"' in each for each in origins))


def normal_name(name: str) -> str:
    """Return the name of a package in the form in which pip compares it."""
    return re.sub(r"[-_.]+", "-", name.strip()).lower()


def needs_of(requirement: str) -> list[tuple[str, str]]:
    """Return the package's name with each of its extras, and with "" for the package itself."""
    parts = REQUIREMENT.match(requirement)
    assert parts is not None
    return [
        (normal_name(parts[1]), normal_name(extra)) for extra in ("", *(parts[2] or "").split(","))
    ]


def _tops(packages: Iterable[Distribution]) -> frozenset[str]:
    # Debian's packages have no RECORD.
    texts = (each.read_text("RECORD") or each.read_text("top_level.txt") for each in packages)
    names = {re.split("[/,]", line)[0] for text in texts for line in (text or "").splitlines()}
    if "_distutils_hack" in names:
        names.add(DISTUTILS_HOOK)
    return frozenset(names - {"__pycache__"})
