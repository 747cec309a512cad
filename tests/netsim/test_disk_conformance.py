"""The contract of `raftkv.base.host.Disk`, tested with the simulated disk and the real one."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from netsim.world import World, run
from raftkv.base.host import Disk
from raftkv.base.large_files import replace_in_pieces
from raftkv.base.linux.host import OsDisk
from raftkv.server.unsynced import UnsyncedDisk
from tests.raftkv.thresholds import shrink

Case = Callable[[Disk], Awaitable[None]]


async def names_are_sorted(disk: Disk) -> None:
    assert disk.names() == []
    for name in ("b", "a", "c"):
        disk.open_append(name).close()
    assert disk.names() == ["a", "b", "c"]


async def appended_bytes_are_read_back(disk: Disk) -> None:
    file = disk.open_append("log")
    assert file.size == 0
    file.append(b"one")
    file.append(bytearray(b"two"))
    file.append(memoryview(b"three"))
    assert file.size == 11
    assert disk.read("log") == b"onetwothree"
    await file.sync()
    assert disk.read("log") == b"onetwothree"
    file.close()


async def opening_again_appends(disk: Disk) -> None:
    file = disk.open_append("log")
    file.append(b"one")
    file.close()
    again = disk.open_append("log")
    assert again.size == 3
    again.append(b"two")
    assert disk.read("log") == b"onetwo"
    again.close()


async def truncating_cuts_and_appending_goes_on_from_there(disk: Disk) -> None:
    file = disk.open_append("log")
    file.append(b"0123456789")
    await file.sync()
    file.truncate(4)
    assert file.size == 4
    file.append(b"x")
    await file.sync()
    assert disk.read("log") == b"0123x"
    file.close()


async def a_missing_file_is_not_found(disk: Disk) -> None:
    with pytest.raises(FileNotFoundError):
        disk.read("none")
    with pytest.raises(FileNotFoundError):
        disk.rename("none", "other")
    disk.delete("none")


async def replacing_is_whole(disk: Disk) -> None:
    await disk.replace("state", b"first, and longer")
    await disk.replace("state", b"second")
    assert disk.read("state") == b"second"
    assert disk.names() == ["state"]


async def renaming_moves_and_overwrites(disk: Disk) -> None:
    await disk.replace("a", b"A")
    await disk.replace("b", b"B")
    disk.rename("a", "b")
    await disk.sync_directory()
    assert disk.names() == ["b"]
    assert disk.read("b") == b"A"


async def an_open_file_survives_its_name(disk: Disk) -> None:
    file = disk.open_append("log")
    disk.delete("log")
    file.append(b"into the void")
    await file.sync()
    assert file.size == 13
    assert disk.names() == []
    file.close()


async def a_closed_file_refuses(disk: Disk) -> None:
    file = disk.open_append("log")
    file.close()
    with pytest.raises(OSError):
        file.append(b"x")
    with pytest.raises(OSError):
        await file.sync()
    with pytest.raises(OSError):
        file.truncate(0)


async def a_large_file_is_replaced_whole_or_not_at_all(disk: Disk) -> None:
    async def pieces(*, fail: bool) -> AsyncIterator[bytes]:
        for letter in (b"a", b"b", b"c"):
            yield letter * 5
        assert (disk.read("state"), disk.read("state.tmp")) == (b"old", b"aaaaabbbbbccccc")
        if fail:
            raise EOFError

    await disk.replace("state", b"old")
    with pytest.MonkeyPatch.context() as patch:
        shrink(patch, snapshot_piece_bytes=1)
        with pytest.raises(EOFError):
            await replace_in_pieces(disk, "state", pieces(fail=True), lambda: b"XY")
        assert (disk.names(), disk.read("state")) == (["state"], b"old")
        await disk.replace("state.tmp", b"left over from a crash")
        await replace_in_pieces(disk, "state", pieces(fail=False), lambda: b"XY")
    assert (disk.names(), disk.read("state")) == (["state"], b"XYaaabbbbbccccc")


async def a_file_is_read_in_pieces_even_after_its_deletion(disk: Disk) -> None:
    await disk.replace("state", b"ab" * 1000)
    with disk.open_reading("state") as file:
        assert file.read(3) == b"aba"
        disk.delete("state")
        assert file.seek(0, os.SEEK_END) == 2000
        file.seek(1)
        assert file.read(5000) == b"b" + b"ab" * 999
    with pytest.raises(FileNotFoundError):
        disk.open_reading("state")


CASES: list[Case] = [
    names_are_sorted,
    appended_bytes_are_read_back,
    opening_again_appends,
    truncating_cuts_and_appending_goes_on_from_there,
    a_missing_file_is_not_found,
    replacing_is_whole,
    renaming_moves_and_overwrites,
    an_open_file_survives_its_name,
    a_closed_file_refuses,
    a_large_file_is_replaced_whole_or_not_at_all,
    a_file_is_read_in_pieces_even_after_its_deletion,
]


@pytest.mark.parametrize("case", CASES)
async def test_the_operating_systems_disk(case: Case, tmp_path: Path) -> None:
    await case(OsDisk(tmp_path / "data"))


@pytest.mark.parametrize("case", CASES)
def test_the_simulated_disk(case: Case) -> None:
    async def scenario(world: World) -> None:
        disk = world.host("a").disk("data")
        await case(disk)

    run(1, scenario)


@pytest.mark.parametrize("case", CASES[-2:])
async def test_an_unsynced_disk(case: Case, tmp_path: Path) -> None:
    disk = UnsyncedDisk(OsDisk(tmp_path))
    await case(disk)
