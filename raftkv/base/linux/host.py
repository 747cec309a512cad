"""The real machine as a `raftkv.base.host.Host`: TCP, files, the operating system's randomness."""

from __future__ import annotations

import contextlib
import errno
import os
import random
import socket
import ssl
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, BinaryIO
from weakref import WeakValueDictionary

import trio

from raftkv.base.host import Address, Disk, Draft, File, Listener, Tls
from raftkv.base.kv import thresholds
from raftkv.base.linux.file import OsFile, lock_directory
from raftkv.base.tls import verifying_context

BACKLOG = 1024


class TcpListener:
    """A listening TCP socket whose connections have TCP_NODELAY set."""

    def __init__(self, sock: trio.socket.SocketType) -> None:
        self._listener = trio.SocketListener(sock)
        name = sock.getsockname()
        self._address = Address(name[0], name[1])

    @property
    def address(self) -> Address:
        return self._address

    async def accept(self) -> trio.abc.Stream:
        return await self._listener.accept()

    async def aclose(self) -> None:
        await self._listener.aclose()


class TcpNet:
    """TCP as a `Net`."""

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        try:
            return await trio.open_tcp_stream(address.host, address.port)
        except ValueError:  # not a possible name, such as "a..b"
            raise OSError(errno.EINVAL, "no such host") from None
        except OSError as error:
            cause = error.__cause__  # trio's own error says only that all attempts have failed
            if isinstance(cause, BaseExceptionGroup):
                cause = cause.exceptions[0]
            if not isinstance(cause, OSError) or cause.errno is None:
                raise
            raise OSError(cause.errno, os.strerror(cause.errno)) from None

    async def listen(self, address: Address) -> Listener:
        try:
            infos = await trio.socket.getaddrinfo(
                address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
            )
            return await _bound(*infos[0])
        except OSError as error:
            raise OSError(error.errno, error.strerror, str(address)) from error


async def _bound(
    family: int, kind: int, protocol: int, _: str, where: tuple[Any, ...]
) -> TcpListener:
    sock = trio.socket.socket(family, kind, protocol)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        await sock.bind(where)
        sock.listen(BACKLOG)
    except BaseException:
        sock.close()
        raise
    return TcpListener(sock)


class _OsDraft:
    """A `Draft` that writes in a thread, so that a slow disk does not block the event loop."""

    def __init__(self, path: Path) -> None:
        self._file = os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb")

    async def write(self, pieces: Sequence[bytes], beginning: bytes) -> None:
        await trio.to_thread.run_sync(self.write_blocking, pieces, beginning)

    def write_blocking(self, pieces: Sequence[bytes], beginning: bytes) -> None:
        file = self._file
        file.writelines(pieces)
        if beginning:
            file.seek(0)
            file.write(beginning)
            file.seek(0, os.SEEK_END)
        file.flush()
        os.fsync(file.fileno())

    def close(self) -> None:
        self._file.close()


@contextlib.contextmanager
def _released_in_thread(path: Path) -> Iterator[None]:
    """Keep a large file open during the block. The kernel frees its blocks at the last close."""
    try:
        is_large = path.lstat().st_size >= thresholds.current.slow_delete_bytes
        fd = os.open(path, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC) if is_large else None
    except OSError:
        fd = None
    try:
        yield
    finally:
        if fd is not None:
            _close_in_thread(fd)


def _close_in_thread(fd: int) -> None:
    try:
        trio.lowlevel.start_thread_soon(lambda: os.close(fd), lambda _: None)
    except RuntimeError:  # The process may not start another thread.
        os.close(fd)


class OsDisk:
    """A directory of the operating system as a `Disk`."""

    def __init__(self, directory: str | Path) -> None:
        self._directory = Path(directory)
        self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._open: WeakValueDictionary[str, OsFile] = WeakValueDictionary()

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Keep other members and commands out of the directory. Raises OSError if one is in it."""
        fd = lock_directory(self._directory)
        try:
            yield
        finally:
            os.close(fd)

    def names(self) -> list[str]:
        return sorted(entry.name for entry in os.scandir(self._directory) if entry.is_file())

    def read(self, name: str) -> bytes:
        data = (self._directory / name).read_bytes()
        file = self._open.get(name)
        return data if file is None else data[: file.size]  # without reserved space

    def read_part(self, name: str, offset: int, size: int) -> bytes:
        """Read `size` bytes of a file, or fewer at its end. Raises OSError."""
        file = self._open.get(name)
        if file is not None and not file.is_closed:
            return file.read(offset, size)  # Closing a second descriptor would release its lock.
        with self.open_reading(name) as reader:
            reader.seek(offset)
            return reader.read(size)

    def open_append(self, name: str) -> File:
        file = self._open[name] = OsFile(self._directory / name)
        return file

    async def replace(self, name: str, data: bytes) -> None:
        await trio.to_thread.run_sync(self._replace, name, data)

    def _replace(self, name: str, data: bytes) -> None:
        temporary = self._directory / f"{name}.tmp"
        with contextlib.closing(_OsDraft(temporary)) as draft:
            draft.write_blocking([data], b"")
        temporary.rename(self._directory / name)
        self._sync_directory()

    def open_draft(self, name: str) -> Draft:
        return _OsDraft(self._directory / name)

    def open_reading(self, name: str) -> BinaryIO:
        """Open a large file for reading in pieces. Raises FileNotFoundError."""
        return (self._directory / name).open("rb")

    def rename(self, old: str, new: str) -> None:
        self._open.pop(old, None)
        (self._directory / old).rename(self._directory / new)

    def delete(self, name: str) -> None:
        """Remove the name at once, and leave the slow release of its blocks to a thread."""
        path = self._directory / name
        with contextlib.suppress(FileNotFoundError), _released_in_thread(path):
            path.unlink()

    async def sync_directory(self) -> None:
        await trio.to_thread.run_sync(self._sync_directory)

    def _sync_directory(self) -> None:
        fd = os.open(self._directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)


class OsHost:
    """Implements `Host` with the real network, file system and clock."""

    def __init__(self, name: str = "", *, clock: Callable[[], float] = time.time) -> None:
        self.name = name or socket.gethostname()
        self.net = TcpNet()
        self.rng: random.Random = random.SystemRandom()
        self.now = clock
        self.processor_seconds = time.thread_time

    def disk(self, directory: str) -> Disk:
        """The directory as a Disk. It is created if it does not exist."""
        return OsDisk(directory)


def load_tls(*, ca: str, certificate: str, key: str, require_client: bool = True) -> Tls:
    """Create the contexts of one identity from three PEM files.

    The server requests client certificates of the same CA. With `require_client`, it refuses
    clients without one. Raises OSError or ssl.SSLError.
    """
    server = verifying_context(ssl.Purpose.CLIENT_AUTH, cafile=ca)
    server.load_cert_chain(certificate, key)
    server.verify_mode = ssl.CERT_REQUIRED if require_client else ssl.CERT_OPTIONAL
    server.minimum_version = ssl.TLSVersion.TLSv1_2
    return Tls(load_client_tls(ca, certificate, key), server)


def load_client_tls(ca: str, certificate: str, key: str) -> ssl.SSLContext:
    """The client's context of `load_tls`."""
    client = verifying_context(ssl.Purpose.SERVER_AUTH, cafile=ca)
    client.load_cert_chain(certificate, key)
    client.minimum_version = ssl.TLSVersion.TLSv1_2
    return client
