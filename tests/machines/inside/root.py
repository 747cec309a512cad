"""Everything works for root."""

import pytest

from tests.machines.inside.shell import lacks_in, sh

TRACES = """
cut -d' ' -f5 /proc/self/mountinfo | grep -vx /run/netns; losetup; ip -br link; nft list ruleset
find /sys/fs/cgroup -name 'k8slite*'; { find /root /var/tmp; ls -A /tmp; } | grep -v systemd-private
pgrep -a 'k8slite|python|httpd' || true
"""
"""What a command could leave behind. The services of systemd come and go by themselves."""


def test_doctor_finds_everything():
    assert not lacks_in(sh("k8slite doctor -o json"))


def test_every_trial_succeeds_and_leaves_nothing():
    before = sh(TRACES)
    assert not lacks_in(sh("k8slite doctor --full -o json"))
    assert sh(TRACES).splitlines() == before.splitlines()


@pytest.mark.tool("systemd-run")
def test_doctor_finds_limits_below_a_cgroup_with_processes():
    container = "systemd-run --quiet --scope -p Delegate=yes unshare --cgroup --mount"
    script = "umount /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup; k8slite doctor -o json"
    assert not lacks_in(sh(f"{container} sh -ec '{script}'"))
