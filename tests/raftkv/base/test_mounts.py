"""Which mounts count as below a directory, which decides whether it may be deleted."""

from pathlib import Path

from raftkv.base.linux.mounts import mounts_below


def test_a_mount_is_below_itself_and_its_parents_but_not_below_a_prefix_of_its_name():
    assert mounts_below(Path("/proc"))[-1] == Path("/proc")
    assert {Path("/"), Path("/proc")} <= set(mounts_below(Path("/")))
    assert mounts_below(Path("/pro")) == []
