"""What the RabbitMQ client concludes from the management plugin. Accuracy cases run a real one."""

import http.server
import json
import threading

import pytest

from tests.k8slite.lab.workloads.clients.test_ready_made import client, ok, repeated
from tests.ports import free_port

pytestmark = pytest.mark.slow
NODES = ["rabbit@a", "rabbit@b", "rabbit@c"]
QUEUE = "queues/%2F/q"
STATUS = "queues/quorum/%2F/q/status"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        path = self.path.removeprefix("/api/").partition("?")[0]
        if path == QUEUE:
            self.server.permits.acquire()
        self.send_response(200 if path in self.server.pages else 404)
        self.end_headers()
        self.wfile.write(json.dumps(self.server.pages.get(path)).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def plugin():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        queue = {"node": NODES[1], "members": NODES, "online": NODES}
        server.pages = {"overview": {"node": NODES[0]}, QUEUE: queue}
        server.permits = threading.Semaphore(100)
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        server.permits.release(100)
        server.shutdown()


def client_of(plugin, **env):
    env |= {"CLIENT_MANAGEMENT_PORT": str(plugin.server_address[1]), "CLIENT_REPLICAS": "3"}
    return client("rabbitmq", "set", {"CLIENT_PORT": str(free_port()), **env}, "q")


def replica(node, state="follower", index=9):
    numbers = dict.fromkeys(["Commit Index", "Last Log Index"], index)
    return {"Node Name": node, "Raft State": state, "Membership": "voter", **numbers}


def test_a_node_is_in_sync_only_with_a_current_replica_that_reaches_a_majority(plugin):
    others = [replica(NODES[1], "leader"), replica(NODES[2])]
    with client_of(plugin) as ask:
        assert ask("in-sync") == ok()
        for own, outcome in [
            (replica(NODES[0], "noproc", ""), "fail"),
            (replica(NODES[0], index=3), "fail"),
            (replica(NODES[0]), "ok"),
        ]:
            plugin.pages[STATUS] = [own, *others]
            assert ask("in-sync")["type"] == outcome
        plugin.pages[STATUS] = {"error": "not_found"}
        assert ask("in-sync")["type"] == "fail"
        plugin.pages[QUEUE]["online"] = NODES[:1]
        assert "majority" in ask("in-sync")["error"]
        plugin.pages[QUEUE]["members"] = NODES[1:]
        assert "has no replica" in ask("in-sync")["error"]
        del plugin.pages[QUEUE]
        assert ask("in-sync")["type"] == "gone"


def test_a_slow_answer_about_the_leader_stands_until_the_next_one(plugin):
    plugin.permits = threading.Semaphore(0)
    plugin.pages[QUEUE]["node"] = NODES[0]
    with client_of(plugin, CLIENT_TIMEOUT="0.1") as ask:
        assert ask("leader")["type"] == "info"
        plugin.permits.release()
        assert [repeated(lambda: ask("leader")), ask("leader")] == [ok(True), ok(True)]
        plugin.pages[QUEUE]["node"] = NODES[1]
        plugin.permits.release()
        repeated(lambda: ask("leader"), ok(False).__eq__)


def test_without_a_connection_a_message_has_certainly_failed(plugin):
    with client_of(plugin) as ask:
        assert ask("add", 1) == {"type": "fail", "error": "[Errno 111] Connection refused"}
