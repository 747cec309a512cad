"""Finds the files that Node.js and its scripts read at run time. Blocking file access."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

NODE: Final = re.compile(r"node(js)?[-0-9.]*")
DEPENDENCIES: Final = ("dependencies", "optionalDependencies", "peerDependencies")
DISTRIBUTION_PACKAGES: Final = ("share/nodejs", "lib/nodejs")
"""Below the prefix of node. Debian's builds find packages there, beside `node_modules`."""
EXTERNAL_BUILT_INS: Final = ("acorn", "acorn-walk", "cjs-module-lexer", "minimatch", "undici")
"""Distributions move these out of the executable, which does not start without them."""


def built_in_modules(node: str) -> list[str]:
    """Return the directories in which this node may keep parts of its standard library."""
    prefix = Path(node).parent.parent
    places = (*DISTRIBUTION_PACKAGES, "lib/node_modules")
    return [str(prefix / place / name) for place in places for name in EXTERNAL_BUILT_INS]


def packages_of(script: str) -> list[str]:
    """Return the directories of the installed package that has this script, and of all that it
    requires. A script of the user's own project belongs to none.
    """
    own = _package_of(script)
    found = [own] if own else []
    seen = set(found)
    for package in found:  # the list grows to all dependencies
        real = package.resolve()
        manifest = _manifest_of(real)
        names = {name for field in DEPENDENCIES for name in manifest.get(field) or ()}
        for name in sorted(names):
            required = next(filter(os.path.isdir, _candidates(real, name)), None)
            if required is not None and required not in seen:
                seen.add(required)
                found.append(required)
    # A package's tree includes its own node_modules.
    return [str(package) for package in found if seen.isdisjoint(package.parents)]


def is_npm(script: str) -> bool:
    package = _package_of(script)
    return package is not None and package.name == "npm"


def _package_of(script: str) -> Path | None:
    for directory in Path(script).resolve().parents:
        holder = directory.parent
        if holder.name.startswith("@"):  # a scope, as in node_modules/@nestjs/cli
            holder = holder.parent
        if holder.name in ("node_modules", "nodejs") and (directory / "package.json").is_file():
            return directory
    return None


def _candidates(package: Path, name: str) -> Iterator[Path]:
    """Yield the places in which node looks for a package's dependency, in order."""
    for directory in (package, *package.parents):
        yield directory / "node_modules" / name
        if str(directory).endswith(DISTRIBUTION_PACKAGES):
            yield directory / name


def _manifest_of(package: Path) -> dict[str, Any]:
    try:
        manifest = json.loads((package / "package.json").read_bytes())
    except (OSError, ValueError):
        return {}
    return manifest if isinstance(manifest, dict) else {}
