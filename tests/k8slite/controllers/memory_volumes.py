"""A provider of volumes for tests in virtual time."""

from __future__ import annotations

from k8slite.api.meta import Obj


class MemoryVolumes:
    """`data`: the contents of each volume."""

    def __init__(self) -> None:
        self.data: dict[str, str] = {}

    def source(self, name: str) -> Obj:
        return {"hostPath": {"path": f"/volumes/{name}"}}

    async def create(self, name: str, copy_of: str = "") -> None:
        if name not in self.data:
            if copy_of and copy_of not in self.data:
                raise FileNotFoundError(f"no volume {copy_of}")
            self.data[name] = self.data.get(copy_of, "")

    async def delete(self, name: str) -> None:
        self.data.pop(name, None)
