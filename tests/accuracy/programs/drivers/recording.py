"""The settings and the log of both Python controllers. See ../logs.py for the log's format."""

import os
import signal
import time

POD = os.environ["POD"]
LEASE = int(os.environ["LEASE"])
DEADLINE = float(os.environ["DEADLINE"])
RETRY = float(os.environ["RETRY"])
LOG = os.open(f"/logs/{POD}.log", os.O_APPEND | os.O_CREAT | os.O_WRONLY, 0o644)


def record(event):
    line = f"{time.time():.3f} {event}\n".encode()
    os.write(LOG, line)
    os.write(1, line)


def record_write(has_succeeded):
    if has_succeeded:
        record("renewed")
        if "WATCHDOG" in os.environ:
            signal.setitimer(signal.ITIMER_REAL, DEADLINE)
    return has_succeeded


def exit_after_loss(*_):
    record("lost")
    os._exit(1)


def start():
    record("started")
    signal.signal(signal.SIGALRM, exit_after_loss)
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
