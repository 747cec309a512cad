"""billing.py with a renew deadline that also holds while a request hangs."""

import os
import signal

from billing import LeaseLock, main


class DeadlineLock(LeaseLock):
    def update(self, *arguments):
        renewed = super().update(*arguments)
        if renewed:
            signal.alarm(10)  # exit unless another renewal succeeds within ten seconds
        return renewed


signal.signal(signal.SIGALRM, lambda *_: os._exit(1))
main(DeadlineLock)
