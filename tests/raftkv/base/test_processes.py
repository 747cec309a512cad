"""Searches of the machine's processes."""

import subprocess
import sys

from raftkv.base.linux.processes import is_dead, process_files, reading_once


def start(mark):
    program = "print(flush=True); input()"
    process = subprocess.Popen(
        [sys.executable, "-c", program, mark], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    process.stdout.readline()
    return process


def having(mark):
    return {pid for pid, data in process_files("cmdline") if mark.encode() in data}


def test_reading_once_finds_new_processes_and_forgets_ended_ones(tmp_path):
    mark = str(tmp_path)
    with reading_once(), start(mark) as first:
        assert having(mark) == {first.pid}
        with start(mark) as second:
            assert having(mark) == {first.pid, second.pid}
            second.communicate(b"\n")
        assert having(mark) == {first.pid}
        assert is_dead(second.pid)
        assert not is_dead(first.pid)
        first.communicate(b"\n")
