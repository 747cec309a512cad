"""Machines that lack what `doctor` can report as missing, imitated in private namespaces.

What does not need the part works, and what does is refused by the part's name.
"""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
import sys
import tempfile

import pytest
import yaml

from k8slite.cluster.host import doctor
from k8slite.cluster.settings.spec import InvalidSpec
from k8slite.demo import story
from k8slite.kubelet.host.install import PLUGIN_SOURCES
from tests.ordinary import as_user
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.root,
    *map(pytest.mark.tool, ("ip", "nsenter", "setpriv", "runc", "iptables-restore", "kubectl")),
    pytest.mark.tool("busybox"),
]

SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
OUTSIDE = "10.77.0.1"
"""An address of the imitated machine that is outside of its cluster."""
PRELUDE = """set -e
hide() { for name; do ! found=$(command -v $name) || mount --bind /dev/null $found; done; }
ip link set lo up; mount -t tmpfs none /run; mount -t tmpfs -o size=300m,mode=777 none $HOME
"""
NO_BRIDGE_FILTER = """
mkdir /run/proc; mount -t proc proc /run/proc; mount -t tmpfs none /proc/sys/net
ln -s /run/proc/sys/net/* /proc/sys/net; rm -f /proc/sys/net/bridge
[ ! -d /lib/modules ] || mount -t tmpfs none /lib/modules
"""
NO_PLUGINS = "".join(f"\n[ ! -d {d} ] || mount -t tmpfs none {d}" for d in PLUGIN_SOURCES)
CHECKED = {
    "bare": {
        "addresses", "container-users", "directory", "kubectl", "network-policies", "outbound",
        "resource-limits", "nftables", "ipvs",
    },
    "root": {"node-faults", "outbound"},
    "no runc": {"oci-runtime", "busybox", "containers", "isolated-nodes", "cni-plugins"},
    "no iptables": {"iptables"},
    "unprivileged": {"containers", "firewall", "container-users", "network-policies"},
    "broken runc": {"containers"},
}  # fmt: skip
"""The checks of `doctor` that each machine fails."""
POLICY = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "closed"},
    "spec": {"podSelector": {}},
}


class Machine:
    """Runs commands in the namespaces of a process, with only the system's programs on PATH."""

    def __init__(self, pid, home, environment, prefix):
        places = {"mount": "mnt", "net": "net", "pid": "pid_for_children"}
        entering = [f"--{flag}=/proc/{pid}/ns/{name}" for flag, name in places.items()]
        self._prefix, self._environment = ["nsenter", *entering, *prefix], environment
        self.home = home

    def run(self, *command, text=""):
        done = subprocess.run(
            [*self._prefix, *command],
            env=self._environment,
            input=text,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=170,
        )
        return done.returncode, done.stdout

    def k8slite(self, *arguments):
        return self.run(sys.executable, "-m", "k8slite.cli.main", *arguments)

    def kubectl(self, *arguments, text=""):
        return self.run(shutil.which("kubectl"), *arguments, text=text)

    def create(self, manifest):
        return self.kubectl("create", "-f", "-", text=json.dumps(manifest))

    def scenario(self, **spec):
        text = yaml.safe_dump({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec})
        works(self.run("tee", f"{self.home}/s.yaml", text=text))
        return self.k8slite("chaos", "run", f"{self.home}/s.yaml", "--name", "local")


def works(result):
    code, output = result
    assert code == 0, output
    return output


def refused(result):
    code, output = result
    assert code != 0, output
    assert "Traceback" not in output
    return output


def pod(name, **more):
    server = {"name": "c", "image": "busybox", "command": ["httpd", "-f", "-p", "8080"]}
    metadata = {"name": name, "labels": {"app": name}}
    spec = {"containers": [server], "terminationGracePeriodSeconds": 0, **more}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


@contextlib.contextmanager
def open_machine(name, script, prefix, *flags):
    """A machine that the script has changed, with a cluster in which the pod `web` runs."""
    with tempfile.TemporaryDirectory() as home:
        environment = {"PATH": SYSTEM_PATH, "HOME": home, "K8SLITE_HOME": f"{home}/c"}
        environment |= {"KUBECONFIG": f"{home}/c/local/kubeconfig", "K8SLITE_OFFLINE": "1"}
        unshare = ["unshare", "-mnpf", "--mount-proc", "--kill-child", "sh", "-c"]
        command = [*unshare, f"{PRELUDE}{script}\necho ready; cat; true"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(command, env=environment, **pipes) as first:
            assert first.stdout.readline() == b"ready\n"
            machine = Machine(first.pid, home, environment, prefix)
            try:
                checks = json.loads(works(machine.k8slite("doctor", "-o", "json")))["checks"]
                assert CHECKED[name] <= {c["check"] for c in checks if c["status"] == "missing"}
                sizes = "--control-planes", "1", "--nodes", "1"
                machine.started = works(machine.k8slite("up", "--detach", "--fast", *sizes, *flags))
                works(machine.create(pod("web")))
                works(machine.kubectl("wait", "--for=condition=Ready", "pod/web", "--timeout=90s"))
                yield machine
            finally:
                machine.k8slite("down")


def test_every_check_of_doctor_has_a_machine(tmp_path):
    names = {each.check for each in doctor.examine(tmp_path).findings}
    assert names - {"loopback"} == set().union(*CHECKED.values())  # that one is never optional


@pytest.fixture(scope="module")
def bare():
    """An ordinary user with only runc and iptables, little space, and a VPN in the pods' range."""
    script = f"""
        hide slirp4netns nft newuidmap newgidmap
        ip link add vpn type bridge; ip link set vpn up; ip route add 10.244.77.0/24 dev vpn
        ip address add {OUTSIDE}/32 dev vpn
        for each in /usr/sbin /usr/bin; do [ ! -e $each/kubectl ] || hide $each/kubectl; done
    """
    with open_machine("bare", script, as_user()) as machine:
        assert "oci pods" in machine.started
        yield machine


def test_faults_of_pods_need_no_optional_part(bare):
    assert "default/web" in works(bare.k8slite("chaos", "partition", "pod:default/web"))
    works(bare.k8slite("chaos", "heal"))
    assert "default/web" in works(bare.k8slite("chaos", "kill", "pod:default/web", "--for", "0"))
    works(bare.kubectl("wait", "--for=condition=Ready", "pod/web", "--timeout=90s"))


def test_published_ports_need_no_optional_part(bare):
    works(bare.kubectl("expose", "pod/web", "--port=8080", "--type=NodePort"))
    works(bare.k8slite("up", "--detach", "--publish", "18080:default/web:8080"))
    ask = (
        "import http.client as h; c = h.HTTPConnection('127.0.0.1', 18080, timeout=5); "
        "c.request('GET', '/'); c.getresponse()"
    )
    assert eventually(lambda: bare.run(sys.executable, "-c", ask)[0] == 0)


def test_without_egress_other_machines_are_unreachable_at_once(bare):
    assert "pods cannot reach other machines (slirp4netns is not installed)" in bare.started
    works(bare.create(pod("asker")))
    works(bare.kubectl("wait", "--for=condition=Ready", "pod/asker", "--timeout=90s"))
    asked = bare.kubectl("exec", "asker", "--", "wget", "-T", "30", f"http://{OUTSIDE}/")
    assert "Network is unreachable" in refused(asked)


def test_without_nft_a_network_policy_is_refused(bare):
    assert "NetworkPolicies need nft" in refused(bare.create(POLICY))


def test_without_uidmap_other_users_are_refused(bare):
    other = pod("other", securityContext={"runAsUser": 1000})
    assert "uidmap" in refused(bare.scenario(setup=[other], steps=[{"wait": "1s"}]))
    works(bare.create(other))
    assert eventually(lambda: "uidmap" in works(bare.kubectl("get", "pod/other", "-o", "json")))


def test_without_cgroups_stress_is_refused(bare):
    assert "without resource limits" in bare.started
    assert "cgroups" in refused(bare.k8slite("chaos", "stress", "pod:default/web", "--cpu", "1"))


def test_without_space_a_large_image_is_refused(bare):
    works(bare.run("sh", "-c", "mkdir $HOME/big; head -c 200M /dev/urandom > $HOME/big/file"))
    try:
        built = bare.k8slite("image", "build-rootfs", "big:1", f"{bare.home}/big")
    finally:
        bare.run("rm", "-r", f"{bare.home}/big")
    assert "No space left" in refused(built)
    works(bare.kubectl("create", "configmap", "afterwards"))


@pytest.mark.campaign
def test_without_busybox_the_demo_refuses_containers_and_else_does_without(monkeypatch, capsys):
    monkeypatch.setattr(story, "find_busybox", lambda: None)
    assert story._plan(["--runtime", "auto", "--proxy", "auto"]).spec.runtime == "process"
    assert "busybox is not installed" in capsys.readouterr().err
    with pytest.raises(InvalidSpec, match="busybox is not installed"):
        story._plan(["--runtime", "oci"])


@pytest.mark.campaign
def test_without_br_netfilter_only_cutting_off_nodes_is_refused():
    with open_machine("root", f"hide slirp4netns{NO_BRIDGE_FILTER}", ()) as machine:
        assert "slirp4netns is not installed" in machine.started
        assert "br_netfilter" in refused(machine.k8slite("chaos", "partition", "node-1"))
        assert "partition" not in works(machine.k8slite("chaos", "list"))
        for fault in ("partition pod:default/web", "partition scheduler-1", "kill node-1", "heal"):
            works(machine.k8slite("chaos", *fault.split()))


@pytest.mark.parametrize(
    ("name", "script", "prefix", "part"),
    [
        ("no runc", "hide runc crun busybox" + NO_PLUGINS, as_user(), "crun or runc"),
        ("no iptables", "hide iptables-restore", as_user(), "iptables is not installed"),
        ("unprivileged", "", ("setpriv", "--bounding-set=-sys_admin,-net_admin"), "namespaces"),
        ("broken runc", "mount --bind /bin/false $(command -v runc)", (), "create a container"),
    ],
    ids=["oci-runtime", "iptables", "containers", "broken-runtime"],
)
@pytest.mark.campaign
def test_without_containers_pods_can_be_processes(name, script, prefix, part):
    with open_machine(name, script, prefix, "--runtime=process") as machine:
        assert part in refused(machine.k8slite("up", "--detach", "--name=b", "--runtime=oci"))
        assert part in refused(machine.k8slite("up", "--detach", "--name=b", "--isolated-nodes"))
        assert part in refused(machine.k8slite("chaos", "dns", "pod:default/web"))
        assert "are not enforced" in works(machine.create(POLICY))
        works(machine.k8slite("chaos", "kill", "pod:default/web"))


def test_a_run_without_containers_blames_the_machine_and_not_the_client():
    client = {"run": """while read -r _; do echo '{"type": "fail"}'; done"""}
    script = "hide iptables-restore"
    with open_machine("no iptables", script, as_user(), "--runtime=process") as machine:
        said = machine.scenario(
            apps=[{"name": "web", "pods": "default/app=web"}],
            load=[{"set": {"app": "web", "client": client}}],
            steps=[{"wait": "1s"}],
        )
    verdict = refused(said).rpartition("INCONCLUSIVE")[2]
    assert "pods are plain processes" in verdict
    assert "install iptables" in verdict
    assert "password" not in verdict
