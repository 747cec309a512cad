"""Files of the operating system: synced data is durable, with each kind of sync."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftkv.base.linux import fsync
from raftkv.base.linux.file import OsFile
from raftkv.base.linux.fsync import KernelSync, Syncer, ThreadSync, open_syncer


@pytest.fixture
def fd(tmp_path: Path) -> Iterator[int]:
    fd = os.open(tmp_path / "log", os.O_WRONLY | os.O_CREAT)
    yield fd
    os.close(fd)


@pytest.fixture(params=[KernelSync, ThreadSync])
def kind(request: pytest.FixtureRequest, fd: int) -> type[Syncer]:
    kind: type[Syncer] = request.param
    if kind is KernelSync and not isinstance(open_once(fd), KernelSync):
        pytest.skip("this machine's kernel or file system has no asynchronous fdatasync")
    return kind


def open_once(fd: int) -> Syncer:
    syncer = open_syncer(fd)
    syncer.close()
    return syncer


def with_sync(kind: type[Syncer], fd: int) -> Syncer:
    return kind(fd)  # type: ignore[call-arg]


async def test_syncs_follow_each_other(kind: type[Syncer], fd: int) -> None:
    syncer = with_sync(kind, fd)
    for number in range(20):
        os.pwrite(fd, b"x" * 4096, number * 4096)
        if number % 2:
            syncer.begin()  # otherwise `sync` begins it
        await syncer.sync()
    syncer.close()


async def test_an_error_of_the_disk_is_raised_by_the_sync(kind: type[Syncer]) -> None:
    reader, writer = os.pipe()  # cannot be synced
    try:
        syncer = with_sync(kind, writer)
        with pytest.raises(OSError) as caught:
            await syncer.sync()
        assert caught.value.errno == errno.EINVAL
        syncer.close()
    finally:
        os.close(reader)
        os.close(writer)


def test_close_ends_what_was_begun(kind: type[Syncer], fd: int) -> None:
    before = len(os.listdir("/proc/self/fd"))
    syncer = with_sync(kind, fd)
    os.pwrite(fd, b"x" * 65536, 0)
    syncer.begin()
    syncer.close()
    assert len(os.listdir("/proc/self/fd")) == before


@pytest.mark.parametrize("refused", [errno.ENOSYS, errno.EAGAIN])
async def test_a_thread_stands_in_where_the_kernel_refuses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, refused: int
) -> None:
    """Containers may forbid the system calls, or the machine's limit of requests may be reached."""

    def refuse(number: int, *arguments: object) -> int:
        raise OSError(refused, os.strerror(refused))

    monkeypatch.setattr(fsync, "_call", refuse)
    file = OsFile(tmp_path / "log")
    file.append(b"kept")
    await file.sync()
    file.append(b" too")
    file.begin_sync()
    await file.sync()
    file.close()
    assert (tmp_path / "log").read_bytes() == b"kept too"


async def test_the_space_filled_ahead_is_cut_off_at_the_end(tmp_path: Path) -> None:
    path = tmp_path / "log"
    file = OsFile(path)
    whole = b""
    for number in range(200):
        record = b"%d," % number * 997
        file.append(record)
        if number % 3:
            file.begin_sync()
        await file.sync()
        whole += record
        assert file.size == len(whole)
    assert path.read_bytes().rstrip(b"\0") == whole
    file.close()
    assert path.read_bytes() == whole
