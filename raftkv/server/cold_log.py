"""Frees the data of old log entries, which repeats every value in the store.

Only a lagging follower needs that data again. The Raft core keeps each entry's size, and decides
what to send as usual. Its messages are completed here from the log's segments, so the core reads no
disk. A segment is deleted only after the core has compacted its entries.
"""

from __future__ import annotations

from raftkv.base.kv import thresholds
from raftkv.raft.messages import AppendEntries, Message
from raftkv.raft.node import RaftNode
from raftkv.storage.wal import Wal


class ColdLog:
    def __init__(self, node: RaftNode, wal: Wal) -> None:
        self._node = node
        self._wal = wal
        self._until = 0  # No later entry lacks its data.

    def evict(self) -> None:
        """Free the data of all applied entries but the newest."""
        self._until = self._node.evict(self._wal.last_before(thresholds.current.hot_log_bytes))

    def completed(self, messages: list[Message]) -> list[Message]:
        """Return the core's messages with the data of all their entries. Raises StorageFailed."""
        for place, message in enumerate(messages):
            if type(message) is not AppendEntries or not message.entries:
                continue
            if (count := self._until + 1 - message.entries[0].index) > 0:
                entries = [*self._wal.read(message.entries[:count]), *message.entries[count:]]
                messages[place] = message._replace(entries=entries)
        return messages
