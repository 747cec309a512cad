"""A node's /etc/hosts and /etc/resolv.conf follow the machine's, and keep the edits of agents."""

from k8slite.kubelet.host import name_files
from k8slite.kubelet.host.name_files import Names, update_name_files
from k8slite.kubelet.inputs.dns import resolv_conf
from raftkv.base.text_files import read_host_file


def test_edits_survive_changes_of_the_machine_and_of_the_nodes_address(tmp_path, monkeypatch):
    machine = {"/etc/hosts": "127.0.0.1 localhost\n", "/etc/resolv.conf": "nameserver 127.0.0.53\n"}
    monkeypatch.setattr(name_files, "read_host_file", lambda p: machine.get(p) or read_host_file(p))
    etc = tmp_path / "root/etc"
    etc.mkdir(parents=True)
    hosts, resolver = etc / "hosts", etc / "resolv.conf"
    update_name_files(tmp_path, Names({"one": "10.0.0.1"}, "10.0.0.1"))
    assert hosts.read_text() == "10.0.0.1\tone\n127.0.0.1 localhost\n"
    assert resolver.read_text() == "nameserver 10.0.0.1\n"

    hosts.write_text(hosts.read_text() + "192.0.2.7 mirror\n")
    machine["/etc/resolv.conf"] = "search office\nnameserver 192.0.2.53\n"
    update_name_files(tmp_path, Names({"one": "10.0.9.1"}, "10.0.9.1"))
    assert hosts.read_text() == "127.0.0.1 localhost\n192.0.2.7 mirror\n10.0.9.1\tone\n"
    assert resolver.read_text() == machine["/etc/resolv.conf"]


def test_a_link_on_the_node_is_not_followed_on_the_machine(tmp_path):
    (tmp_path / "root/etc").mkdir(parents=True)
    (tmp_path / "root/etc/hosts").symlink_to(tmp_path / "precious")
    update_name_files(tmp_path, Names({"one": "10.0.0.1"}))
    assert not (tmp_path / "precious").exists()


def test_a_pod_gets_the_name_server_that_an_agent_runs_on_its_node():
    pod = {"metadata": {}, "spec": {"hostNetwork": True}}
    text = "nameserver 127.0.0.1\n"
    cluster = {"cluster_dns": ["10.96.0.10"], "cluster_domain": "local", "node_dns": "10.0.0.1"}
    assert resolv_conf(pod, machine=text, is_for_node=True, **cluster) == text
