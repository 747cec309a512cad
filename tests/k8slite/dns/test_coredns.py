"""Helm installs and removes a real CoreDNS, on a host with a stub resolver."""

import shutil
import subprocess

import pytest

from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_user_namespace import answer
from tests.k8slite.kubelet.test_registry_settings import write
from tests.ordinary import as_user, make_home

pytestmark = [
    pytest.mark.campaign,
    pytest.mark.long,
    pytest.mark.machine,
    pytest.mark.root,
    pytest.mark.slow,
    pytest.mark.tool("coredns"),
    pytest.mark.tool("helm"),
    pytest.mark.tool("runc"),
]

STUB = "127.0.0.153"
STUB_CONFIG = f". {{\nbind {STUB}\nhosts {{\n192.0.2.7 outside.test\n}}\n}}\n"
TEMPLATE = """
apiVersion: v1
kind: Service
metadata: {name: kube-dns, labels: {k8s-app: coredns}}
spec:
  selector: {k8s-app: coredns}
  ports:
  - {name: udp-53, port: 53, protocol: UDP, targetPort: 53}
  - {name: tcp-53, port: 53, protocol: TCP, targetPort: 53}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: coredns}
spec:
  selector: {matchLabels: {k8s-app: coredns}}
  template:
    metadata: {labels: {k8s-app: coredns}}
    spec:
      dnsPolicy: Default
      containers:
      - name: coredns
        image: coredns:1
        command: [sh, -c, 'echo "$CONFIG" > /Corefile; exec coredns -conf /Corefile']
        env:
        - name: CONFIG
          value: |
            . {
              hosts {
                192.0.2.8 add-on.test
                fallthrough
              }
              forward . /etc/resolv.conf
              loop
            }
"""


@pytest.fixture
def home():
    """A directory with a chart, and with a resolv.conf that names a running stub resolver."""
    home = make_home()
    write(home / "resolv.conf", f"nameserver {STUB}\n")
    write(home / "Corefile", STUB_CONFIG)
    write(home / "chart/Chart.yaml", "{apiVersion: v2, name: coredns, version: 1.0.0}")
    write(home / "chart/templates/all.yaml", TEMPLATE)
    with subprocess.Popen(["coredns", "-conf", home / "Corefile"]) as stub:
        yield home
        stub.kill()
    shutil.rmtree(home)


@pytest.mark.parametrize("user", ["root", "rootless"])
def test_names_resolve_with_coredns_and_after_it(home, user):
    def helm(*arguments):
        options = ["--kubeconfig", made.layout.kubeconfig, "--namespace", "kube-system"]
        subprocess.run(["helm", *arguments, *options, "--wait", "--timeout", "1m"], check=True)

    def look_up(pod, names):
        wait = "until nslookup -type=a $name. >/tmp/out 2>&1; do sleep 0.2; done; cat /tmp/out"
        return answer(made, pod, f"for name in {names}; do {wait}; done")

    mount = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
    prefix = ("unshare", "--mount", "sh", "-c", mount, str(home / "resolv.conf"))
    with cluster(home / "clusters", "dns", prefix + (() if user == "root" else as_user())) as made:
        made.must(
            "up", "--detach", "--fast", "--control-planes", "1", "--nodes", "2", "--runtime", "oci"
        )
        made.must("image", "build-rootfs", "coredns:1", "--program", "coredns")
        helm("install", "coredns", home / "chart", "--take-ownership")
        found = look_up("with", "add-on.test outside.test host.k8slite.internal")
        assert "192.0.2.8" in found
        assert "192.0.2.7" in found
        helm("uninstall", "coredns")
        assert "10.96.0.1\n" in look_up("after", "kubernetes.default.svc.cluster.local")
