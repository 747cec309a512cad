"""Only a blank loop device, or a blank device that the user has shared, is ever formatted."""

import os
import subprocess

import pytest

from k8slite.kubelet.runtime.confinement.devices import allow_list, rule_for
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.kubelet.volumes.local_device import check_access, mount_device
from k8slite.kubelet.volumes.volumes import DeviceMount
from raftkv.base.linux.mounts import unmount_below

DISK = {"path": "/dev/loop0", "type": "b", "major": 8, "minor": 0}
LOOP = {"path": "/dev/sda", "type": "b", "major": 7, "minor": 3}
EXT4 = DeviceMount("ext4")
SIZE = 40 << 20


def test_a_device_that_is_not_shared_is_refused_whatever_its_name():
    rules = [*allow_list([]), rule_for({**DISK, "minor": 1}, "rwm")]
    with pytest.raises(ConfigFailure, match=r"neither formats nor mounts it.*--mount"):
        check_access(DISK, rules)


@pytest.mark.parametrize(
    ("device", "shared_as", "is_writable"),
    [(LOOP, "", True), (LOOP, "rm", False), (DISK, "rwm", True), (DISK, "rm", False)],
)
def test_a_device_that_is_shared_read_only_is_not_written(device, shared_as, is_writable):
    rules = allow_list([]) + ([rule_for(device, shared_as)] if shared_as else [])
    assert check_access(device, rules) == is_writable


@pytest.mark.root
@pytest.mark.machine
@pytest.mark.tool("mkfs.ext4")
@pytest.mark.skipif(not os.path.exists("/dev/loop-control"), reason="needs loop devices")
class TestOnLoopDevices:
    @pytest.fixture
    def image(self, tmp_path):
        with (tmp_path / "image").open("wb") as file:
            file.truncate(SIZE)
        return tmp_path / "image"

    @pytest.fixture
    def attach(self, image, tmp_path):
        attached = []

        def attach():
            command = ["losetup", "--find", "--show", image]
            attached.append(subprocess.check_output(command, text=True).strip())
            return attached[-1]

        yield attach
        unmount_below(tmp_path)
        for device in attached:
            subprocess.run(["losetup", "--detach", device], check=True)

    def test_a_blank_device_is_formatted_once(self, attach, tmp_path):
        device = attach()
        mount_device(device, tmp_path / "a", EXT4, [], read_only=False)
        (tmp_path / "a/table").write_text("row")
        mount_device(device, tmp_path / "b", EXT4, [], read_only=False)  # by a second pod
        assert (tmp_path / "b/table").read_text() == "row"
        unmount_below(tmp_path)
        mount_device(device, tmp_path / "c", DeviceMount("ext4", ("noexec",)), [], read_only=False)
        assert (tmp_path / "c/table").read_text() == "row"
        assert os.statvfs(tmp_path / "c").f_flag & os.ST_NOEXEC

    @pytest.mark.parametrize(
        ("offset", "data", "words"),
        [
            (
                446,
                bytes([0, 0, 0, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 8]).ljust(64, b"\0") + b"\x55\xaa",
                "holds dos, not ext4",
            ),
            (0, b"LUKS\xba\xbe\0\1", "holds crypto_LUKS, not ext4"),
            (70_000, b"rows", "has data but no file system"),
            (SIZE - 4, b"rows", "has data but no file system"),
        ],
        ids=["partition table", "encrypted", "data at the start", "data at the end"],
    )
    def test_a_device_with_data_is_left_unchanged(
        self, offset, data, words, image, attach, tmp_path
    ):
        with image.open("r+b") as file:
            os.pwrite(file.fileno(), data, offset)
        before = image.read_bytes()
        with pytest.raises(ConfigFailure, match=words):
            mount_device(attach(), tmp_path / "a", EXT4, [], read_only=False)
        assert (image.read_bytes() == before) is True  # without a diff of 40 MB

    @pytest.mark.parametrize("is_shared", [False, True])
    def test_a_read_only_volume_is_not_formatted(self, is_shared, attach, tmp_path):
        device = attach()
        with pytest.raises(ConfigFailure, match="read-only volume is not formatted"):
            mount_device(
                device, tmp_path / "a", EXT4, [(device, is_shared)], read_only=not is_shared
            )

    def test_a_file_system_that_is_shared_read_only_is_left_unchanged(
        self, image, attach, tmp_path
    ):
        subprocess.run(["mkfs.ext4", "-q", image], check=True)
        before = image.read_bytes()
        device = attach()
        mount_device(device, tmp_path / "a", EXT4, [(device, True)], read_only=False)
        assert os.statvfs(tmp_path / "a").f_flag & os.ST_RDONLY
        unmount_below(tmp_path)
        assert (image.read_bytes() == before) is True
