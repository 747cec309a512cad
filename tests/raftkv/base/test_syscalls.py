"""Failed syscalls become OSErrors."""

import errno
import os

import pytest

from raftkv.base.linux.syscalls import checked, libc, syscall


def test_a_failure_raises_its_errno_and_names_the_action(tmp_path):
    with pytest.raises(FileNotFoundError, match="cannot delete it: No such file"):
        checked(libc.unlink(os.fsencode(tmp_path / "missing")), "delete it")


def test_a_success_returns_its_result():
    assert checked(libc.getpid()) == os.getpid()


def test_an_unknown_syscall_number_raises():
    with pytest.raises(OSError, match="Errno") as caught:
        syscall(9999)
    assert caught.value.errno in (errno.ENOSYS, errno.EPERM)  # seccomp may answer first
