"""Named network namespaces, next to those of `ip netns`."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.root, pytest.mark.tool("ip"), pytest.mark.tool("unshare")]

STORY = """
import subprocess
from k8slite.network import namespaces

namespaces.create("ours")
subprocess.run(["ip", "netns", "add", "theirs"], check=True)
namespaces.delete("ours")
print(*namespaces.names())
"""


def test_a_namespace_goes_though_others_have_been_made_since() -> None:
    """Uses a separate /run, in which our namespace is the first."""
    line = 'mount -t tmpfs none /run && exec "$0" -c "$1"'
    command = ["unshare", "--mount", "--propagation", "private", "sh", "-c", line]
    done = subprocess.run(
        [*command, sys.executable, STORY], capture_output=True, text=True, check=False
    )
    assert (done.stdout, done.stderr) == ("theirs\n", "")
