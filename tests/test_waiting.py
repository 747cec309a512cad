"""A wait that runs out fails its test."""

import pytest
import trio
import trio.lowlevel

from tests.waiting import eventually, until


def test_the_first_true_result_is_returned():
    assert eventually([3, 2, 0, None].pop) == 2


def test_a_timeout_raises_with_the_last_error_and_the_explanation(tmp_path):
    with pytest.raises(AssertionError, match=r"FileNotFoundError.*\nthe log"):
        eventually((tmp_path / "absent").read_text, seconds=0.02, explain=lambda: "the log")


@pytest.mark.parametrize("look", [lambda: False, trio.lowlevel.checkpoint, trio.sleep_forever])
async def test_a_timeout_raises_in_the_event_loop(autojump_clock, look):
    with pytest.raises(AssertionError, match="after 60"):
        await until(look)
