"""Usage samples and CPU rates. Pure."""

from __future__ import annotations

import attrs

from k8slite.kubelet.runtime.interface import Usage

NANO = 1_000_000_000


@attrs.frozen
class Sample:
    """A usage measurement taken at the wall-clock time `at`, in seconds.

    `nano_cores` and `window_seconds` are None in the first sample.
    """

    at: float
    usage: Usage
    nano_cores: int | None = None
    window_seconds: float | None = None

    def next(self, usage: Usage, at: float) -> Sample:
        """Return the next sample. If a counter has been reset, it is a first one."""
        window, spent = at - self.at, usage.cpu_ns - self.usage.cpu_ns
        if window <= 0 or spent < 0:
            return Sample(at, usage)
        return Sample(at, usage, int(spent / window), window)
