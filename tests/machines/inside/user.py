"""An ordinary user of systemd, with and without user namespaces."""

import re
import time

import pytest

from tests.machines.inside.shell import NEEDS_CONTAINERS, NEEDS_ROOT, SMALL, as_ann, lacks_in, sh

USER_MANAGER_ENDS_SECONDS = 15
"""systemd stops the manager of a user 10 s after the last session has ended."""


@pytest.fixture
def no_user_namespaces():
    former = sh("sysctl -n user.max_user_namespaces").strip()
    sh("sysctl user.max_user_namespaces=0")
    yield
    sh(f"sysctl user.max_user_namespaces={former}")


@pytest.fixture
def logind():
    """Sets an option of logind for one test, after which the user has no cluster."""

    def configure(line):
        sh(f"printf '[Login]\\n{line}\\n' >/etc/systemd/logind.conf")
        sh("systemctl restart systemd-logind")

    yield configure
    configure("")
    sh(as_ann("k8slite down"))
    sh("loginctl disable-linger ann")


def survives_logout():
    time.sleep(USER_MANAGER_ENDS_SECONDS)
    return sh("pgrep -cu ann k8slite-zygote || true") != "0\n"


def test_a_user_lacks_only_what_needs_root():
    assert lacks_in(sh(as_ann("k8slite doctor --full -o json"))) == NEEDS_ROOT


def test_without_user_namespaces_nothing_is_ok_that_needs_them(no_user_namespaces):
    forbidden_by_yama = {"points", "resets", "skew"}
    lacks = lacks_in(sh(as_ann("k8slite doctor --full -o json")))
    assert lacks == NEEDS_ROOT | NEEDS_CONTAINERS | forbidden_by_yama


@pytest.mark.parametrize(
    ("option", "prefix", "survives"),
    [
        ("", "", True),
        ("KillUserProcesses=yes", "", False),
        ("", "systemd-run --user --scope", False),  # as in the terminals of desktops
        ("KillUserProcesses=yes", "loginctl enable-linger ann; systemd-run --user --scope", True),
    ],
)
def test_a_cluster_has_limits_and_tells_if_it_ends_at_logout(logind, option, prefix, survives):
    logind(option)
    said = sh(as_ann(f"{prefix} k8slite up {SMALL}"))
    assert "without resource limits" not in said
    assert ("at logout" not in said, survives_logout()) == (survives, survives), said


def test_the_profile_for_ubuntu_is_valid_and_applies_to_k8slite(no_user_namespaces):
    """Debian's kernel lacks Ubuntu's restriction, so its setting is imitated."""
    imitation = """
        mount -t tmpfs none /proc/sys/kernel; mount -t tmpfs none /proc/sys/user
        echo 1 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
        HOME=/home/ann setpriv --reuid ann --regid ann --clear-groups k8slite doctor
    """
    said = sh(f"unshare --mount sh -ec '{imitation}'")
    sh("test ! -e /etc/apparmor.d/k8slite-*")
    try:
        sh(re.search(r"To fix containers:\n(.*?)\n\n", said, re.DOTALL)[1].replace("sudo ", ""))
        sh(f"k8slite up {SMALL} --runtime fake")
        profile = sh("cat /proc/$(pgrep -o k8slite-zygote)/attr/current")
        assert re.match(r"k8slite-\w+ \(unconfined\)", profile)
    finally:
        sh("k8slite down; cd /etc/apparmor.d && apparmor_parser -R k8slite-* && rm k8slite-*")
