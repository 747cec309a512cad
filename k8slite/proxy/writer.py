"""The interfaces of the writers that implement the proxy's table."""

from __future__ import annotations

from typing import Protocol, runtime_checkable

from k8slite.proxy.table import Table


class WriteFailed(Exception):
    """Raised when the rules could not be written. The previous ones remain. Retry later."""


class Writer(Protocol):
    """Applies the proxy's table to the node. Only one task may use a writer."""

    async def sync(self, table: Table) -> list[str]:
        """Apply the table, changing only what differs from the last one.

        Returns what could not be done, one sentence for each problem, such as a port in use. It is
        retried at the next call. Raises WriteFailed if nothing could be done.
        """
        ...

    async def check(self) -> None:
        """Check whether the rules still exist. If not, the next `sync` writes everything again.
        Cheap, and raises nothing.
        """
        ...

    async def cleanup(self) -> None:
        """Remove everything that `sync` has created, also in earlier runs. Raises WriteFailed."""
        ...


@runtime_checkable
class RetryingWriter(Protocol):
    """A writer that, unlike the kernel, can try another endpoint when a connection fails."""

    def set_retrying(self, retries: bool) -> None:
        """Turn the retries on or off, from the next `sync` on."""
        ...


class PostSyncHook(Protocol):
    """Another component that needs the table after its rules are written."""

    async def sync(self, table: Table) -> list[str]:
        """React to a newly written table. Returns a message for each failure, which is retried."""
        ...
