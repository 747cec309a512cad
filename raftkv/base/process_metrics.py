"""CPU, memory and other metrics of this process, with the standard names of Prometheus clients.

They are read from /proc on Linux; on other systems only the CPU time is available.
"""

from __future__ import annotations

import os
import resource
import time
from pathlib import Path

from raftkv.base.prometheus import format_family, format_sample

HELP = {
    "process_cpu_seconds_total": "CPU time that the process has used.",
    "process_max_fds": "Limit on open file descriptors.",
    "process_open_fds": "Open file descriptors.",
    "process_resident_memory_bytes": "Resident set size.",
    "process_start_time_seconds": "Unix time at which the process started.",
    "process_virtual_memory_bytes": "Size of the address space.",
}


def process_text() -> str:
    """The current values in Prometheus' text format."""
    gauges = {"process_max_fds": float(resource.getrlimit(resource.RLIMIT_NOFILE)[0])}
    try:
        pages = Path("/proc/self/statm").read_text().split()
        # The program's name in parentheses may contain spaces.
        fields = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
        gauges["process_open_fds"] = len(os.listdir("/proc/self/fd"))
    except OSError:
        pass
    else:
        size = resource.getpagesize()
        gauges["process_virtual_memory_bytes"] = int(pages[0]) * size
        gauges["process_resident_memory_bytes"] = int(pages[1]) * size
        age = time.clock_gettime(time.CLOCK_BOOTTIME) - int(fields[19]) / os.sysconf("SC_CLK_TCK")
        gauges["process_start_time_seconds"] = time.time() - age
    text = _family("process_cpu_seconds_total", "counter", time.process_time())
    return text + "".join(_family(name, "gauge", value) for name, value in gauges.items())


def _family(name: str, kind: str, value: float) -> str:
    return format_family(name, kind, [format_sample(name, "", round(value, 2))], HELP[name])


def memory_bytes() -> int:
    """Resident memory of this process."""
    try:
        with open("/proc/self/statm") as statm:
            return int(statm.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    except OSError:
        return 0
