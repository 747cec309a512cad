"""Skips tests whose privileges or programs are missing, and tells the user how to enable them.

A privilege is probed by using it. The user ID says little: root in a default Docker container can
change a file's owner, but cannot create a namespace or mount a file system.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from functools import cache

import pytest

LONG_SUITE_TOOLS = frozenset({
    "actionlint", "bridge", "chromium", "containerd", "crun", "docker-registry", "etcd", "etcdctl",
    "fish", "gcc", "helm", "java", "perl", "prometheus", "redis-server", "shellcheck", "sshd",
    "traefik", "zsh", "coredns", "kube-apiserver", "go", "mvn", "haproxy",
    "keepalived",
})  # fmt: skip
"""Programs that `make test` does not install. A test that needs one is in the long suite."""

PRIVILEGES = "needs root with CAP_SYS_ADMIN and CAP_NET_ADMIN"
MISSING_TOOL = re.compile(r"needs (.+) on PATH")
ADVICE = {
    "CAP_": "run `sudo make test`, or start the container with --privileged",
    "user namespaces": "`k8slite doctor` says how to allow them",
    "on PATH": "the set-up, at the top of this output, says how to install them",
}
"""How to enable the tests whose reason for skipping contains the key."""

PROBE = """
import ctypes, fcntl, socket, struct, sys
libc, new_network_and_mounts, private, set_flags = ctypes.CDLL(None), 0x40020000, 0x44000, 0x8914
assert libc.unshare(new_network_and_mounts) == 0
assert libc.mount(b"none", b"/", None, ctypes.c_ulong(private), None) == 0
fcntl.ioctl(socket.socket(), set_flags, struct.pack("16sH22x", b"lo", 1))
open("/proc/sys/net/ipv4/ip_forward", "w")
# Root in a user namespace can do all of that, but has no power over devices and cgroups.
assert open("/proc/self/uid_map").read().split() == ["0", "0", "4294967295"]
"""


@cache
def is_privileged():
    """Whether this process can create namespaces, mount file systems and configure networks."""
    return subprocess.run([sys.executable, "-ISc", PROBE], capture_output=True).returncode == 0


@cache
def can_chown():
    """Whether this process can give a file to another user."""
    with tempfile.TemporaryFile() as file:
        try:
            os.fchown(file.fileno(), os.geteuid() + 1, -1)
        except OSError:
            return False
    return True


def require_privileges():
    if not is_privileged():
        pytest.skip(PRIVILEGES)


def require_tool(name, path=None):
    """Return the path of a program, or end the test if it is missing."""
    return shutil.which(name, path=path) or missing_tool(name)


def missing_tool(name):
    """Skip the test. In CI's root run, where the set-up can install anything, fail it instead."""
    if os.environ.get("CI") and is_privileged():
        pytest.fail(f"{name} is missing, and CI must run every test; see .ci/setup", pytrace=False)
    pytest.skip(f"needs {name} on PATH")


def skip_reason(report):
    """Return why a test was skipped, or else its name, because pytest-trio can drop the reason."""
    _, _, message = report.longrepr
    return message.partition("Skipped: ")[2] or f"see {report.nodeid.partition('[')[0]}"


def summarize_skips(reasons):
    """Return a line for each reason, most common first. All missing programs share one line."""
    tools = sorted({found[1] for each in reasons if (found := MISSING_TOOL.fullmatch(each))})
    all_tools = f"needs {', '.join(tools)} on PATH"
    counts = Counter(all_tools if MISSING_TOOL.fullmatch(each) else each for each in reasons)
    lines = []
    for reason, count in counts.most_common():
        advice = next((f": {text}" for key, text in ADVICE.items() if key in reason), "")
        lines.append(f"{count:5}  {reason}{advice}")
    return lines
