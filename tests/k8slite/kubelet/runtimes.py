"""The runtimes that run real processes, by name, for tests of the layers above them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from typing import Any

import pytest

from k8slite.kubelet.runtime.cri.opening import open_cri_runtime
from k8slite.kubelet.runtime.interface import Runtime
from k8slite.kubelet.runtime.local.oci.backend import open_oci_runtime
from k8slite.kubelet.runtime.local.process import open_process_runtime

OPENERS: dict[str, Callable[..., AbstractAsyncContextManager[Runtime]]] = {
    "process": open_process_runtime,
    "oci": open_oci_runtime,
    "cri": open_cri_runtime,
}
KINDS: list[Any] = [
    "process",
    pytest.param("oci", marks=[pytest.mark.root, pytest.mark.tool("runc")]),
    pytest.param(
        "cri", marks=[pytest.mark.root, pytest.mark.tool("containerd"), pytest.mark.campaign]
    ),
]
ALL = pytest.mark.parametrize("kind", KINDS)
