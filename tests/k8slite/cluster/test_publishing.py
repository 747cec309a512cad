"""A cluster from a file: its ports answer, a changed file is applied, and both survive a stop."""

import copy
import json
import os
import signal
import socket
import sys

import pytest
import yaml

from tests.k8slite.cluster.real import cluster
from tests.ports import free_port
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.campaign, pytest.mark.machine, pytest.mark.slow]

ECHO = """
import os, socket, sys, threading
address, text = (os.environ["IP"], 7000), open(sys.argv[1], "rb").read()
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(address)
def serve(connection):
    while connection.recv(9):
        connection.sendall(text)
def accept(server=socket.create_server(address)):
    while True:
        threading.Thread(target=serve, args=[server.accept()[0]]).start()
threading.Thread(target=accept).start()
while True:
    udp.sendto(text, udp.recvfrom(9)[1])
"""


def answers(port, kind=socket.SOCK_STREAM):
    def ask():
        with socket.socket(type=kind) as sock:
            sock.settimeout(1 if kind == socket.SOCK_DGRAM else 20)
            sock.connect(("127.0.0.1", port))
            sock.send(b"?")
            return sock.recv(9) == b"mounted"

    return eventually(ask)


def deploy(made):
    container = {
        "name": "main",
        "image": "busybox",
        "command": [sys.executable, "-c", ECHO, "data/text"],
        "env": [{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
        "ports": [{"containerPort": 7000, "hostPort": 7001}],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    volumes = [{"name": "data", "hostPath": {"path": "/srv/data"}}]
    spec = {"containers": [container], "volumes": volumes, "nodeSelector": {"tier": "db"}}
    metadata = {"name": "echo", "labels": {"app": "echo"}}
    made.get("/api/v1/namespaces/default/pods", {"metadata": metadata, "spec": spec})
    ports = [
        {"name": "t", "port": 7002, "targetPort": 7000},
        {"name": "u", "port": 7002, "targetPort": 7000, "protocol": "UDP", "nodePort": 31000},
    ]
    spec = {"type": "LoadBalancer", "selector": {"app": "echo"}, "ports": ports}
    made.get("/api/v1/namespaces/default/services", {"metadata": metadata, "spec": spec})


def test_ports_and_nodes_follow_the_file(tmp_path):
    datagrams, balanced, pinned, added = (free_port() for _ in range(4))
    (tmp_path / "text").write_text("mounted")
    first = {
        "name": "big",
        "labels": {"tier": "db"},
        "capacity": {"example.com/x": 3},
        "mounts": [{"hostPath": ".", "nodePath": "/srv/data"}],
        "publish": [f"{pinned}:7001"],
    }
    spec = {"controlPlanes": 1, "runtime": "process", "nodes": [first]}
    spec["publish"] = [f"{datagrams}:31000/udp", f"{balanced}:7002"]
    file = tmp_path / "cluster.json"
    file.write_text(json.dumps({"apiVersion": "k8slite.io/v1", "kind": "Cluster", "spec": spec}))
    with cluster(tmp_path / "home", "described") as made:
        made.must("up", "--detach", "--config", str(file))
        assert made.get("/api/v1/nodes/big")["status"]["allocatable"]["example.com/x"] == "3"
        deploy(made)
        assert answers(datagrams, socket.SOCK_DGRAM)
        assert answers(balanced)
        assert answers(pinned)

        with socket.create_connection(("127.0.0.1", pinned), 20) as open_already:
            made.must("up", "--publish", f"{added}:7001")
            assert answers(added)
            with socket.create_server(("127.0.0.1", 0)) as taken:
                code, words = made.run("up", "--publish", f"{taken.getsockname()[1]}:80")
            assert (code, "cannot be published: it is in use" in words) == (1, True)
            open_already.send(b"?")
            assert open_already.recv(9) == b"mounted"

        described = yaml.safe_load(made.must("describe"))
        unchanged, spec = copy.deepcopy(described), described["spec"]
        spec["nodes"][0] |= {"labels": {"tier": "db", "new": "1"}, "capacity": {"cpu": 77}}
        spec["nodes"].append({"name": "second", "taints": ["a=b:NoSchedule"]})
        spec["publish"].remove(f"{balanced}:7002")
        spec["realistic"] = False
        file.write_text(json.dumps(described))
        code, words = made.run("up", "--config", str(file))
        assert (code, "fast is false, not true" in words) == (1, True), words
        assert yaml.safe_load(made.must("describe")) == unchanged
        del spec["realistic"]
        file.write_text(json.dumps(described))
        made.must("up", "--config", str(file))
        big, second = made.get("/api/v1/nodes")["items"]
        assert big["metadata"]["labels"]["new"] == "1"
        assert big["status"]["capacity"]["cpu"] == "77"
        assert "example.com/x" not in big["status"]["capacity"]
        assert second["spec"]["taints"] == [{"key": "a", "value": "b", "effect": "NoSchedule"}]
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", balanced))

        made.must("stop")
        with socket.create_server(("127.0.0.1", added)):
            code, words = made.run("start")
        assert (code, f"127.0.0.1:{added} cannot be published" in words) == (1, True)
        made.must("start")
        assert answers(datagrams, socket.SOCK_DGRAM)
        os.kill(made.status()["own"]["zygote"]["pid"], signal.SIGKILL)  # and the relay with it
        assert answers(added)
