"""The member's clock keeps its pace, but does not make up for time in which it was stopped."""

import random

import pytest
import trio

from raftkv.raft.config import Restored
from raftkv.raft.node import RaftNode
from raftkv.server.clock import Clock
from raftkv.server.config import ServerConfig


@pytest.mark.parametrize(("woken_at", "next_tick_at"), [(0.11, 0.2), (5, 5.1)])
async def test_only_a_long_delay_moves_the_next_tick(autojump_clock, woken_at, next_tick_at):
    config = ServerConfig(tick_seconds=0.1)
    clock = Clock(config, RaftNode(config.raft(), Restored(), [1], random.Random(0)), 0)
    autojump_clock.jump(woken_at)
    await clock.wait()
    await clock.wait()
    assert trio.current_time() == pytest.approx(next_tick_at)
