"""Users with costly requests leave the thread to others in between."""

from __future__ import annotations

import pytest
import trio
from trio.testing import MockClock

from k8slite.apiserver.flow.cpu_throttle import REST_SECONDS_MAX, CpuThrottle


async def compute(clock: MockClock, seconds: float) -> float:
    """Returns when it began."""
    begun = trio.current_time()
    clock.jump(seconds)
    return begun


async def wait(seconds: float) -> None:
    await trio.sleep(seconds)


@pytest.mark.parametrize("waits_first", [False, True])
async def test_a_quiet_user_is_served_between_the_requests_of_a_noisy_one(
    autojump_clock: MockClock, waits_first: bool
) -> None:
    rests, seats = CpuThrottle(trio.current_time), trio.Semaphore(1 if waits_first else 32)

    async def costly() -> None:
        if waits_first:  # as a list, for the store
            await trio.sleep(0.001)
        await compute(autojump_clock, 1)

    async def noisy() -> None:
        while True:
            async with seats:
                await rests.run("noisy", costly())

    async def renewal() -> None:
        for _ in range(12):
            await trio.sleep(0.001)

    async with trio.open_nursery() as nursery:
        for _ in range(32):
            nursery.start_soon(noisy)
        for _ in range(5):
            with trio.fail_after(2.1):
                await rests.run("leader", renewal())
            await trio.sleep(0.7)
        nursery.cancel_scope.cancel()


async def test_only_long_steps_cost_a_rest_and_only_their_user(autojump_clock: MockClock) -> None:
    rests = CpuThrottle(trio.current_time)
    await rests.run("a", compute(autojump_clock, 0.004))
    await rests.run("a", wait(9.996))
    assert await rests.run("a", compute(autojump_clock, 2)) == 10
    assert await rests.run("b", compute(autojump_clock, 0)) == 12
    assert await rests.run("a", compute(autojump_clock, 100)) == 12.5
    assert await rests.run("a", compute(autojump_clock, 0)) == 112.5 + REST_SECONDS_MAX


async def test_errors_and_cancellations_pass_through(autojump_clock: MockClock) -> None:
    rests = CpuThrottle(trio.current_time)

    async def refused() -> None:
        await compute(autojump_clock, 1)
        raise ValueError("invalid")

    with trio.move_on_after(1) as running:
        await rests.run("a", wait(60))
    with pytest.raises(ValueError, match="invalid"):
        await rests.run("a", refused())
    with trio.move_on_after(0.1) as resting:
        await rests.run("a", refused())
    assert (running.cancelled_caught, resting.cancelled_caught) == (True, True)
    assert await rests.run("a", compute(autojump_clock, 0)) == 2.25


async def test_time_that_other_processes_took_costs_nothing(autojump_clock: MockClock) -> None:
    rests = CpuThrottle(lambda: 0)
    await rests.run("a", compute(autojump_clock, 1))
    assert await rests.run("a", compute(autojump_clock, 0)) == 1
