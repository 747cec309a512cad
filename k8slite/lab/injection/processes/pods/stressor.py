"""A process that consumes CPU or memory: `stressor.py cpu LOAD` or `memory MIB`.

It runs as a script, with the standard library only. It begins when it has read a byte, which gives
its parent time to move it into a cgroup, and ends with its input. For each millisecond or MiB that
it has taken, it writes a byte.
"""

import os
import select
import sys
import time

PERIOD_SECONDS = 0.1


def compute(load: float) -> None:
    told = time.process_time()
    while True:
        until = time.monotonic() + load * PERIOD_SECONDS
        while time.monotonic() < until:
            pass
        taken = int((time.process_time() - told) * 1000)
        told += os.write(1, bytes(taken)) / 1000
        if select.select([0], [], [], (1 - load) * PERIOD_SECONDS)[0]:
            return


def hold(mebibytes: int) -> None:
    held = []
    for _ in range(mebibytes):
        held.append(b"\1" * (1 << 20))  # zeros would take no memory
        os.write(1, b"\0")
    os.read(0, 1)


if __name__ == "__main__" and os.read(0, 1):
    if sys.argv[1] == "cpu":
        compute(float(sys.argv[2]))
    else:
        hold(int(sys.argv[2]))
