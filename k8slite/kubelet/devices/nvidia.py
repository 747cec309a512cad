"""Finds the machine's NVIDIA GPUs, so that pods can use them without a device plugin.

The driver lists its GPUs below /proc. A container gets what the CDI specification of NVIDIA's
container toolkit says, if there is one. Otherwise it gets the device files, and the driver's
libraries in /usr/local/nvidia, where CUDA images look for them.
"""

from __future__ import annotations

import platform
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs

from k8slite.api.meta import Obj
from k8slite.kubelet.devices.cdi import grant_of
from k8slite.kubelet.devices.grant import Grant
from k8slite.kubelet.runtime.interface import Device, Mount

RESOURCE: Final = "nvidia.com/gpu"
DRIVER: Final = "proc/driver/nvidia"
SHARED_FILES: Final = ("nvidiactl", "nvidia-uvm", "nvidia-uvm-tools", "nvidia-modeset")
LIBRARY_DIRECTORIES: Final = (f"usr/lib/{platform.machine()}-linux-gnu", "usr/lib64", "usr/lib")
"""The first one with the driver counts; later ones may have its version for 32 bits."""
INSIDE: Final = "/usr/local/nvidia"


@attrs.frozen
class Gpus:
    """Discovers the host's NVIDIA GPUs and exposes them to containers.

    `root` is the host's root directory. `isolated` says whether containers have their own file
    system; plain processes only need to be told which GPUs to use. Methods block briefly.
    """

    root: Path
    isolated: bool

    def find(self) -> dict[str, str]:
        """Return the name of each usable GPU's device file, by the GPU's UUID."""
        found = {}
        for path in sorted(self.root.glob(f"{DRIVER}/gpus/*/information")):
            facts = dict(re.findall(r"^(.+?):[ \t]+(.+)$", _text(path), re.MULTILINE))
            uuid = facts.get("GPU UUID", "?")
            file = f"nvidia{facts.get('Device Minor')}"
            known = "?" not in uuid  # the driver shows question marks until it has set the GPU up
            if known and facts.get("GPU Excluded") != "Yes" and (self.root / "dev" / file).exists():
                found[uuid] = file
        return found

    def grant(self, uuids: Sequence[str], specs: Sequence[Obj]) -> Grant:
        """Return what a container needs for these GPUs, given CDI `specs`. Raises ConfigFailure."""
        visible = Grant(env=(("CUDA_VISIBLE_DEVICES", ",".join(uuids)),))
        if not self.isolated:
            return visible
        specified = {
            device.get("name")
            for spec in specs
            if spec["kind"] == RESOURCE
            for device in spec.get("devices") or ()
        }
        if specified.issuperset(uuids):
            return visible + grant_of([f"{RESOURCE}={uuid}" for uuid in uuids], specs)
        own = [file for uuid, file in self.find().items() if uuid in uuids]
        files = [self.root / "dev" / name for name in (*own, *SHARED_FILES)]
        devices = [Device(str(each), f"/dev/{each.name}", "rw") for each in files if each.exists()]
        mounts = [
            Mount(str(source), f"{INSIDE}/{target}", read_only=True)
            for target, source in self._driver_files()
        ]
        return visible + Grant(devices=tuple(devices), mounts=tuple(mounts))

    def _driver_files(self) -> Iterator[tuple[str, Path]]:
        """Find the driver's files, including its versioned libraries and the links to them."""
        version = re.search(r"\s(\d+(?:\.\d+)+)\s", _text(self.root / DRIVER / "version"))
        places = (self.root / each for each in LIBRARY_DIRECTORIES)
        directory = next((each for each in places if (each / "libcuda.so.1").exists()), None)
        if version is not None and directory is not None:
            for path in sorted(directory.glob("lib*.so*")):
                if path.exists() and path.resolve().name.endswith(f".so.{version[1]}"):
                    yield f"lib64/{path.name}", path.resolve()
        if (program := self.root / "usr/bin/nvidia-smi").exists():
            yield "bin/nvidia-smi", program.resolve()


def _text(path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""
