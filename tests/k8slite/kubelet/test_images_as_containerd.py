"""Images give the same files, owners, modes and process credentials as under containerd."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.k8slite.kubelet.image_cases.cases import known_cases, random_case
from tests.k8slite.kubelet.image_cases.compare import compare

pytestmark = [pytest.mark.long, pytest.mark.campaign]

SEEDS = (*range(17), 103, 130, 140, 207)
"""The last four have found differences."""


@pytest.mark.root
@pytest.mark.tool("containerd")
@pytest.mark.tool("runc")
@pytest.mark.tool("busybox")
async def test_images_run_as_under_containerd(tmp_path: Path) -> None:
    result = await compare([*known_cases(), *map(random_case, SEEDS)], tmp_path)
    assert not result.differences, "\n".join(result.differences)
    assert all(name.startswith("seed-") for name in result.refused), result.refused
    assert len(result.refused) <= len(SEEDS) // 2, result.refused
