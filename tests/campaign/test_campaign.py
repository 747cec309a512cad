"""Two rounds of faults against real processes, as `python -m tests.campaign` runs them.

They run in parallel, since members are mostly idle. A failing round prints its seed; `--seed`
repeats its faults.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator

import pytest

from tests.campaign.faults import FAULTS

pytestmark = [pytest.mark.long, pytest.mark.machine]

ROUNDS = ({1: 3, 3: 5},)
"""Those at the same time: seeds, and how many members each has."""
LEAVE_SECONDS = 60.0

REACHED: Counter[str] = Counter()


@contextlib.contextmanager
def running(seed: int, members: int) -> Iterator[subprocess.Popen[str]]:
    """A round of 20 s; it ends its members even if it is interrupted."""
    command = [sys.executable, "-m", "tests.campaign", "--seed", str(seed)]
    command += ["--members", str(members), "--json"]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(LEAVE_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()


@pytest.mark.slow
@pytest.mark.parametrize("rounds", ROUNDS, ids=lambda rounds: "-".join(map(str, rounds)))
def test_rounds(rounds: dict[int, int]) -> None:
    with contextlib.ExitStack() as stack:
        processes = {seed: stack.enter_context(running(seed, rounds[seed])) for seed in rounds}
        for seed, process in processes.items():
            said, _ = process.communicate()
            again = f"again: python -m tests.campaign --seed {seed} --members {rounds[seed]}"
            assert process.returncode == 0, f"{said}\n{again}"
            reached = Counter(json.loads(said.splitlines()[-1]))
            assert reached["answered"] > 0
            assert reached["changes"] > 0
            REACHED.update(reached)
            REACHED["rounds"] += 1


def test_every_fault_was_inflicted() -> None:
    if REACHED["rounds"] < sum(map(len, ROUNDS)):
        pytest.skip("not all rounds were played")
    expected = [kind for kind in FAULTS if kind != "full disk" or REACHED["small disks"]]
    assert [kind for kind in expected if not REACHED[kind]] == []
