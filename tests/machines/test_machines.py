"""The wheel on machines as distributions ship them. See `make test-machines`."""

import platform
import shlex
import shutil
from xml.etree import ElementTree

import pytest

from tests.machines.guest import CGROUPS_V1, boot
from tests.machines.image import build_image

pytestmark = [
    pytest.mark.lengthy,
    pytest.mark.vm,
    pytest.mark.long,
    pytest.mark.root,
    pytest.mark.skipif(platform.machine() != "x86_64", reason="builds its guests on x86-64"),
    pytest.mark.tool("mmdebstrap"),
    pytest.mark.tool("qemu-system-x86_64"),
]

INSIDE = "tests/machines/inside"
KERNEL_FEATURES = (
    "tests/k8slite/cloud/test_disks.py",
    "tests/k8slite/cloud/test_power_loss.py",
    "tests/k8slite/lab/injection/test_calls.py",
    "tests/k8slite/lab/injection/test_clocks.py",
    "tests/k8slite/lab/injection/test_socket_filter.py",
    "tests/k8slite/proxy/test_kernel.py::test_a_packet_that_races_an_update_is_translated",
)


@pytest.fixture
def passes(tmp_path):
    """Runs pytest in a guest, where it must succeed. Returns how many tests were not skipped."""

    def run(machine, *words, kernel_options=""):
        files = ("--junitxml=/shared/results.xml", "--failures=/shared/failed")
        options = ("-qs", "--color=no", "-p", "no:cacheprovider", *files)
        command = shlex.join(["pytest", *options, *words])
        assert boot(machine, command, tmp_path, kernel_options) == 0
        counts = ElementTree.parse(tmp_path / "results.xml").find("testsuite").attrib
        return int(counts["tests"]) - int(counts["skipped"])

    return run


def test_a_stock_kernel(passes):
    """A sample of what this machine's kernel may lack or do otherwise."""
    files = (
        f"{INSIDE}/root.py",
        "tests/k8slite/proxy/test_kernel.py",
        "tests/k8slite/kubelet/test_limits.py",
        "tests/k8slite/network/test_reset.py",
    )
    chosen = "doctor or (ipvs and (ipv6 or who_a_pod_sees or loses or strict_arp))"
    chosen += " or (iptables and sctp) or runc"
    assert passes("debian-13", *files, "-k", chosen) == 11


@pytest.mark.campaign
@pytest.mark.parametrize(
    "machine",
    [
        "debian-13",
        "debian-12",
        pytest.param("debian-13-arm64", marks=pytest.mark.tool("qemu-system-aarch64")),
    ],
)
def test_as_root(passes, machine):
    assert passes(machine, f"{INSIDE}/root.py", *KERNEL_FEATURES)


@pytest.mark.campaign
def test_a_service_test_and_a_leader_test(passes):
    assert passes("debian-13", f"{INSIDE}/suites.py") == 2


@pytest.mark.campaign
def test_as_a_user(passes):
    assert passes("debian-13", f"{INSIDE}/user.py")


@pytest.mark.campaign
@pytest.mark.tool("containerd")
@pytest.mark.parametrize(
    ("machine", "options"),
    [("debian-13", ""), ("debian-12", CGROUPS_V1)],
    ids=["cgroups-v2", "cgroups-v1"],
)
def test_privileged_pods_leave_the_machine_unchanged(passes, tmp_path, machine, options):
    for program in ("containerd", "containerd-shim-runc-v2", "ctr"):
        shutil.copy(shutil.which(program), tmp_path)
    assert passes(machine, f"{INSIDE}/privileged.py", kernel_options=options) == 3


@pytest.mark.campaign
def test_the_lesson_with_the_power_loss(passes):
    assert passes("debian-13", "tests/test_lessons.py::test_first_application")


@pytest.mark.campaign
@pytest.mark.tool("buildah")
def test_in_docker(passes, tmp_path):
    build_image(tmp_path / "image.tar")
    try:
        assert passes("debian-13-docker", f"{INSIDE}/docker.py")
    finally:
        (tmp_path / "image.tar").unlink()
