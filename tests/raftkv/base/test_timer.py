import os

import pytest
import trio

from raftkv.base.linux.timer import sleep_until


@pytest.mark.real_clock
async def test_it_never_wakes_early_and_leaves_no_descriptor():
    before = len(os.listdir("/proc/self/fd"))
    for seconds in (-1, 0, 0.0003, 0.002):
        deadline = trio.current_time() + seconds
        await sleep_until(deadline)
        assert trio.current_time() >= deadline - 1e-6
    with trio.move_on_after(0.001) as scope:
        await sleep_until(trio.current_time() + 3600)
    assert scope.cancelled_caught
    assert len(os.listdir("/proc/self/fd")) <= before
