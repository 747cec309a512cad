"""How many messages of other members the replica processes at a time."""

from __future__ import annotations

import pytest

from raftkv.raft.messages import NORMAL, AppendEntries, Entry, Heartbeat, Message
from raftkv.server.inbox import PIECE_BYTES, Inbox


def append(size: int) -> Message:
    return AppendEntries(2, 1, 1, 0, 0, 0, True, [Entry(1, 1, NORMAL, bytes(size))])


BEAT = Heartbeat(2, 1, 1, 0, 0)


@pytest.mark.parametrize(
    ("sizes", "behind", "turns"),
    [
        ([2 * PIECE_BYTES] * 3, True, [1, 1, 1]),
        ([2 * PIECE_BYTES] * 3, False, [3]),
        ([PIECE_BYTES // 128] * 320, True, [128, 128, 64]),  # small ones share a turn and a sync
        ([0, 0, PIECE_BYTES, 0], True, [3, 1]),
    ],
)
async def test_who_is_behind_takes_messages_in_pieces(
    sizes: list[int], behind: bool, turns: list[int]
) -> None:
    inbox = Inbox()
    sent = [append(size) if size else BEAT for size in sizes]
    inbox.messages += sent
    inbox.wake()
    taken: list[list[Message]] = []
    while inbox.messages:
        await inbox.wait()  # returns at once while messages are left
        taken.append(inbox.take_messages(behind=behind))
        inbox.emptied()
    assert [message for turn in taken for message in turn] == sent
    assert [len(turn) for turn in taken] == turns
