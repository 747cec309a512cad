"""The interface to the outside world: network, disk, randomness and wall-clock time.

Every component of raftkv and k8slite takes a `Host` and uses nothing else of the outside world. So
the same code runs on a real machine (`raftkv.base.linux.host`) and in a simulation (`netsim`, which
implements these protocols by structure and does not import this module).

Rules:

- Elapsed time is `trio.current_time()`. Wait only by `trio.sleep`, `trio.fail_after` and the like.
  `Host.now` is for timestamps that people read, never for deadlines.
- All randomness comes from `Host.rng`: identifiers, jitter, generated names.
- Never iterate over a set if its order could have an effect: a seed must always give the same
trace.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import TYPE_CHECKING, BinaryIO, NamedTuple, Protocol, runtime_checkable

if TYPE_CHECKING:  # programs that only use addresses need not import trio
    import ssl

    import trio


class Address(NamedTuple):
    """A host name or IP address, and a TCP port. Listening on port 0 picks a free port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_address(text: str) -> Address:
    """Parse `HOST:PORT` or `[V6]:PORT`.

    Raises ValueError, with a message that can be shown to a user as it is.
    """
    host, colon, port = text.rpartition(":")
    host = host.removeprefix("[").removesuffix("]")
    if not colon or not host or not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise ValueError(f"{text!r} is not an address of the form HOST:PORT")
    return Address(host, int(port))


class Listener(Protocol):
    """A bound server socket. `address` has the actual port if port 0 was requested."""

    @property
    def address(self) -> Address: ...

    async def accept(self) -> trio.abc.Stream:
        """The next connection. Raises trio.ClosedResourceError when the listener is closed."""
        ...

    async def aclose(self) -> None: ...


class Net(Protocol):
    """TCP-like connections: ordered byte streams between addresses."""

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        """A connected stream. Raises OSError (refused, unreachable, name not found)."""
        ...

    async def listen(self, address: Address) -> Listener:
        """A bound listener. Raises OSError (address in use, not available, no permission)."""
        ...


class File(Protocol):
    """An append-only file. Appended bytes are durable only after `sync`.

    After a crash, the file may end with zeros that were reserved in advance.
    """

    @property
    def size(self) -> int: ...

    def append(self, data: bytes | bytearray | memoryview) -> None:
        """Pass the bytes to the operating system. Raises OSError (disk full, I/O error)."""
        ...

    def begin_sync(self) -> None:
        """Start the next `sync` in the background, if possible. Append nothing until then."""
        ...

    async def sync(self) -> None:
        """Make all appended bytes durable (fdatasync).

        Raises OSError. The caller must then end the process, since the content of the disk is
        unknown.
        """
        ...

    def truncate(self, size: int) -> None:
        """Cut the file to `size` bytes; not durable before the next `sync`."""
        ...

    def close(self) -> None: ...


class Draft(Protocol):
    """A new file, under a temporary name."""

    async def write(self, pieces: Sequence[bytes], beginning: bytes) -> None:
        """Append the pieces, overwrite the first bytes with `beginning`, and sync.

        Raises OSError.
        """
        ...

    def close(self) -> None: ...


class Disk(Protocol):
    """A directory of files, without subdirectories.

    It has only operations whose behaviour in a crash is known: creating, renaming and deleting
    files is durable only after `sync_directory`.
    """

    def names(self) -> list[str]:
        """The files that exist, sorted."""
        ...

    def read(self, name: str) -> bytes:
        """The whole file. Raises FileNotFoundError."""
        ...

    def open_append(self, name: str) -> File:
        """Open a file for appending. It is created if it does not exist."""
        ...

    def read_part(self, name: str, offset: int, size: int) -> bytes:
        """Read `size` bytes of a file, or fewer at its end. Raises OSError."""
        ...

    def open_reading(self, name: str) -> BinaryIO:
        """Open a file for reading in pieces. Raises FileNotFoundError."""
        ...

    def open_draft(self, name: str) -> Draft:
        """Create an empty file, in place of any that has this name. Raises OSError."""
        ...

    async def replace(self, name: str, data: bytes) -> None:
        """Write a file atomically and durably: temporary file, sync, rename, directory sync."""
        ...

    def rename(self, old: str, new: str) -> None: ...

    def delete(self, name: str) -> None:
        """Delete a file, if it exists."""
        ...

    async def sync_directory(self) -> None: ...


@runtime_checkable
class Host(Protocol):
    """A machine, as a component sees it."""

    @property
    def name(self) -> str:
        """The machine's host name."""
        ...

    @property
    def net(self) -> Net:
        """The machine's network."""
        ...

    @property
    def rng(self) -> random.Random:
        """The host's random number generator: secure on a real machine, seeded in simulation."""
        ...

    def disk(self, directory: str) -> Disk:
        """The directory as a Disk. It is created if it does not exist."""
        ...

    def now(self) -> float:
        """Wall clock in seconds since 1970 (UTC)."""
        ...

    def processor_seconds(self) -> float:
        """Return the CPU time that this thread has used."""
        ...


class Tls(NamedTuple):
    """The server and client TLS contexts of one identity. Where optional, None means no TLS."""

    client: ssl.SSLContext
    server: ssl.SSLContext
