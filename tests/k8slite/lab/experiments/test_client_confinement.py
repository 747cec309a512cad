"""A client from an image is confined at least as a pod is, as root and as an ordinary user."""

import shutil

import pytest
import yaml

from tests.k8slite.cluster.real import cluster
from tests.ordinary import as_user, make_home

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow, pytest.mark.tool("busybox")]

CLIENT = r"""
fail() { echo "not confined: $1" >&2; exit 1; }
field() { sed -n "s/^$1:\s*//p" /proc/self/status; }
grep ' / / .* overlay ' /proc/self/mountinfo | grep -q nodev || fail "devices of the image"
! chmod 666 /dev/null 2>/dev/null || fail "the machine's /dev/null"
test -z "$(cat /proc/keys /proc/timer_list 2>/dev/null)" || fail "masked files"
! grep -qv ':/$' /proc/self/cgroup || fail "cgroups"
test $(cat /proc/self/oom_score_adj) = 1000 || fail "OOM score"
test $((0x$(field CapInh))) = 0 || fail "inheritable capabilities"
test $((0x$(field CapEff))) = $CAPABILITIES || fail "capabilities"
test $(id -u) = $USER_ID || fail "user"
touch /tmp/file /dev/shm/file && : > /dev/stderr && : > /dev/null || fail "nothing is writable"
while read -r line; do echo '{"type": "ok"}'; done
"""
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "a", "labels": {"app": "a"}},
    "spec": {
        "terminationGracePeriodSeconds": 0,
        "containers": [{"name": "c", "image": "busybox", "command": ["sleep", "999"]}],
    },
}
FEW_CAPABILITIES = 0b11101011


def scenario(image, uid, capabilities):
    environment = {"USER_ID": str(uid), "CAPABILITIES": str(capabilities)}
    client = {"image": image, "env": environment, "command": CLIENT}
    spec = {
        "setup": [POD],
        "apps": [{"name": "a", "pods": "default/app=a"}],
        "load": [{"lock": {"rate": 10, "concurrency": 1, "client": client}}],
        "steps": [{"wait": "1s"}],
    }
    return yaml.safe_dump({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec})


@pytest.mark.root
@pytest.mark.tool("setpriv")
@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_root", [True, False], ids=["root", "ordinary"])
def test_a_client_has_the_protections_and_the_user_of_a_pod(is_root):
    home = make_home(0) if is_root else make_home()
    prefix = ("setpriv", "--inh-caps=+sys_admin") if is_root else as_user()
    # The ordinary user has no subordinate ids, so its client stays root, without capabilities.
    clients = ("busybox", 0, FEW_CAPABILITIES), ("other:1", 1000 if is_root else 0, 0)
    try:
        with cluster(home / "c", "confined", prefix) as made:
            flags = ("--control-planes", "1", "--nodes", "1", "--runtime", "oci")
            code, words = made.run("up", "--detach", "--fast", *flags)
            if "--runtime oci is not available" in words:
                pytest.skip(words)
            assert code == 0, words
            made.must("image", "build-rootfs", "other:1", "--program", "busybox", "--user", "1000")
            for client in clients:
                (home / "s.yaml").write_text(scenario(*client))
                (home / "s.yaml").chmod(0o644)
                made.must("chaos", "run", f"{home}/s.yaml")
    finally:
        shutil.rmtree(home)
