"""The volumes of the local cloud: directories of this machine, which every node sees."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.cloud.disks import Disk, home_of

VALID_NAME: Final = re.compile(r"[0-9a-z][0-9a-z-]*")


@attrs.frozen
class LocalVolumes:
    """A `VolumeProvider` that keeps each volume in a local directory.

    A directory is filled and emptied under a hidden name, so one with the name of a volume is
    complete. Files are copied one by one: a copy of a volume in use is not of a single moment.
    """

    directory: Path

    def source(self, name: str) -> Obj:
        return {"hostPath": {"path": str(self.directory / name), "type": "DirectoryOrCreate"}}

    async def create(self, name: str, copy_of: str = "") -> None:
        path = self._path(name)
        draft = self._hidden(name)
        if await path.exists():
            return
        try:
            if copy_of:
                await _run("cp", "-a", self._path(copy_of), draft)
                await _run("sync", "-f", draft)
            else:
                await draft.mkdir(parents=True)
                await draft.chmod(0o777)  # most containers do not run as root
            await draft.rename(path)
        except OSError:
            await _run("rm", "-rf", draft)
            raise
        await self._remove_hidden(name)

    async def delete(self, name: str) -> None:
        path = self._path(name)
        await trio.to_thread.run_sync(Disk(home_of(self.directory), Path(path)).discard)
        if await path.exists():
            await path.rename(self._hidden(name))
        await self._remove_hidden(name)

    def _path(self, name: str) -> trio.Path:
        if not VALID_NAME.fullmatch(name):
            raise OSError(f"{name!r} is not the name of a volume")
        return trio.Path(self.directory, name)

    def _hidden(self, name: str) -> trio.Path:
        """Return a hidden path with a random suffix, so that a former leader never uses the same
        one.
        """
        return trio.Path(self.directory, f".{name}.{os.urandom(4).hex()}")

    async def _remove_hidden(self, name: str) -> None:
        for path in await trio.Path(self.directory).glob(f".{name}.*"):
            await _run("rm", "-rf", path)


async def _run(*command: str | trio.Path) -> None:
    """Run a file utility, raising OSError if it fails.

    Unlike `shutil`, these programs keep owners and hard links, and can be cancelled.
    """
    done = await trio.run_process(command, capture_stderr=True, check=False)
    if done.returncode:
        # Only the reason: a message with the draft's name would change a status at each attempt.
        reason = done.stderr.decode(errors="replace").strip().rpartition(": ")[2]
        raise OSError(f"{command[0]} failed: {reason}")
