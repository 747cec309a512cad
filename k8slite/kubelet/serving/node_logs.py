"""`/logs/`: the files of the node's /var/log, and the logs of its own programs.

Pods that mount /var/log can put links and special files there. So only directories and regular
files are served, and only if they really are below the node's log directories.
"""

from __future__ import annotations

import errno
import html
import os
import stat
from collections.abc import AsyncGenerator, Mapping
from pathlib import Path, PurePosixPath
from typing import BinaryIO, Final
from urllib.parse import quote

import attrs
import trio

from k8slite.kubelet.paths import LOG_DIRECTORY, Paths
from raftkv.base.http.server import Answer

CHUNK_BYTES: Final = 64 * 1024
NOT_FOUND: Final = Answer(404, b"404 page not found\n")


@attrs.frozen
class NodeLogs:
    """Serves the kubelet's /logs endpoint.

    `own` maps listed names to the log files of the node's components.
    """

    paths: Paths
    own: Mapping[str, Path]

    async def answer(self, path: str) -> Answer:
        """Serve a log file or directory listing. `path` is the URL path after `/logs`."""
        try:
            return await trio.to_thread.run_sync(self._answer, path)
        except PermissionError:
            return Answer(403, b"403 Forbidden\n")
        except ValueError:  # a zero byte
            return NOT_FOUND
        except OSError as error:
            if error.errno in (errno.ENOENT, errno.ENOTDIR, errno.ENAMETOOLONG, errno.ELOOP):
                return NOT_FOUND
            return Answer(500, f"{error.strerror}\n".encode())

    def _answer(self, path: str) -> Answer:
        name = path.strip("/")
        if name in self.own:
            return _contents(self.own[name].open("rb"))
        # Links are relative to the URL, which need not end with a slash.
        base = "" if path.endswith("/") else f"{PurePosixPath('logs', name).name}/"
        if not name:
            logs = self.paths.node_logs
            found = _entries(logs) if logs.is_dir() else []  # fake nodes have no directories
            return _listing([*found, *(n for n, file in self.own.items() if file.exists())], base)
        # With O_PATH nothing is opened for reading yet, and the file cannot be swapped afterwards.
        handle = os.open(self._locate(name), os.O_PATH | os.O_CLOEXEC)
        try:
            held = Path(f"/proc/self/fd/{handle}")
            mode = os.fstat(handle).st_mode
            roots = self.paths.node_logs.resolve(), self.paths.logs.resolve()
            if not any(held.readlink().is_relative_to(root) for root in roots):
                return NOT_FOUND
            if stat.S_ISDIR(mode):
                return _listing(_entries(held), base)
            return _contents(held.open("rb")) if stat.S_ISREG(mode) else NOT_FOUND
        finally:
            os.close(handle)

    def _locate(self, name: str) -> Path:
        """Return the file on this machine.

        The links in `containers` name paths as pods see them.
        """
        path = Path(self.paths.own(f"{LOG_DIRECTORY}/{name}"))
        if path.is_symlink() and path.readlink().is_absolute():
            return Path(self.paths.own(str(path.readlink())))
        return path


def _entries(directory: Path) -> list[str]:
    with os.scandir(directory) as entries:
        return [e.name + ("/" if e.is_dir(follow_symlinks=False) else "") for e in entries]


def _listing(names: list[str], base: str) -> Answer:
    links = [
        f'<a href="{quote(os.fsencode(base + name))}">{html.escape(name)}</a>\n'
        for name in sorted(names)
    ]
    page = f"<!doctype html>\n<pre>\n{''.join(links)}</pre>\n"
    return Answer(body=page.encode(errors="replace"), content_type="text/html; charset=utf-8")


def _contents(file: BinaryIO) -> Answer:
    """Return the file up to its present end, however fast it grows."""
    size = os.fstat(file.fileno()).st_size

    async def chunks() -> AsyncGenerator[bytes]:
        left = size
        with file:
            while data := await trio.to_thread.run_sync(file.read, min(left, CHUNK_BYTES)):
                left -= len(data)
                yield data

    return Answer(body=chunks(), headers=("X-Content-Type-Options: nosniff",))
