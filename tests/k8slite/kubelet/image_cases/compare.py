"""Compares what the runtimes made of the same cases."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import attrs
import trio

from tests.k8slite.kubelet.image_cases.cases import Case
from tests.k8slite.kubelet.image_cases.observe import Facts, observe
from tests.k8slite.kubelet.image_cases.unprivileged import observe_unprivileged


@attrs.frozen
class Comparison:
    """`refused`: why containerd did not run a case, by its name. Those cases are not compared."""

    differences: list[str]
    refused: dict[str, str]


async def compare(cases: Sequence[Case], root: Path, kind: str = "runc") -> Comparison:
    """Run the cases under containerd, and under the `oci` runtime as root and without."""
    seen: dict[str, list[Facts]] = {}

    async def as_root(name: str, kind: str, directory: Path) -> None:
        seen[name] = await observe(kind, cases, directory)

    async def as_user() -> None:
        seen["user"] = await trio.to_thread.run_sync(observe_unprivileged, kind, cases)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(as_root, "containerd", "cri", root / "containerd")
        nursery.start_soon(as_root, "root", kind, root / ("a long, odd:name " * 12))
        nursery.start_soon(as_user)
    result = Comparison([], {})
    for number, case in enumerate(cases):
        expected = seen["containerd"][number]
        if "refused" in expected:
            result.refused[case.name] = expected["refused"]
            continue
        for who, wanted in (("root", expected), ("user", _without_devices(expected))):
            found = _differences(wanted, seen[who][number])
            result.differences.extend(f"{case.name}, as {who}: {each}" for each in found)
    return result


def _without_devices(facts: Facts) -> Facts:
    """A user namespace cannot have devices."""
    return {k: v for k, v in facts.items() if not (k[0] == "/" and v["mode"][0] in "bc")}


def _differences(expected: Facts, found: Facts) -> list[str]:
    if "refused" in found:
        return [found["refused"]]
    return [
        f"{key!a} is {found.get(key)!a}, under containerd {expected.get(key)!a}"
        for key in sorted({*expected, *found})
        if found.get(key) != expected.get(key)
    ]
