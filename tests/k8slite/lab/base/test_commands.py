"""A command that is asked to stop keeps its own result, and is not blamed for the signal."""

import os
import signal

import pytest
import trio

from k8slite.lab.base import commands
from k8slite.lab.base.termination import terminating_like_ctrl_c

LOOP = ": > ready; while :; do sleep 0.1; done"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "code"),
    [
        (f"cd . && sh -c \"trap 'exit 99' TERM; {LOOP}\" && echo done", 99),
        (("sh", "-c", f"trap 'exit 1' TERM; {LOOP}"), 1),
        (f"trap 'exit 0' TERM; {LOOP}", 0),
        (("sh", "-c", LOOP), None),
        (f"trap 'exit 105' TERM; {LOOP}", None),
        (f"trap '' TERM; {LOOP}", None),
    ],
)
async def test_a_stopped_command_has_a_result_only_if_it_reports_one(
    command, code, tmp_path, monkeypatch
):
    monkeypatch.setattr(commands, "GRACE_SECONDS", 0.2 if code is None else 60)
    stop = trio.Event()

    async def stop_when_ready():
        while not (tmp_path / "ready").exists():
            await trio.sleep(0.01)
        stop.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(stop_when_ready)
        result = await commands.run_command(command, str(tmp_path), os.environ, stop)
    assert (None if result.stopped else result.code) == code


def test_sigterm_does_not_interrupt_code_that_trio_protects():
    finished = []

    @trio.lowlevel.enable_ki_protection
    async def main():
        signal.raise_signal(signal.SIGTERM)
        finished.append(True)
        await trio.sleep_forever()

    with pytest.raises(KeyboardInterrupt), terminating_like_ctrl_c():
        trio.run(main)
    assert finished


@pytest.mark.slow
async def test_long_output_is_cut_between_lines(monkeypatch):
    monkeypatch.setattr(commands, "OUTPUT_BYTES_MAX", 8)
    assert (
        await commands.run_command("echo password; echo end", ".", os.environ)
    ).output == "end\n"
