"""`chaos database --client`: its members, its scenarios and the template of its client."""

import json
import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from k8slite.cli.main import main
from k8slite.grammar.fields import Invalid
from k8slite.lab.kits.database.suite.own_client import choose_pods, member_of
from k8slite.lab.kits.database.suite.scenarios import QUESTIONS, Options, plan_tests
from k8slite.lab.suites.shared.contract import scenario_of
from tests.k8slite.lab.kits.database.suite.test_discovery import CLAIM, database_of, server

STORE = [server(f"db-{n}", volumes=[CLAIM]).pod for n in range(3)]
WEB = server("web-0").pod
WORKLOADS = {**dict.fromkeys(STORE, "default/db"), WEB: "default/web"}


def test_the_members_are_the_pods_of_the_only_workload_with_data():
    assert choose_pods(WORKLOADS, "") == STORE
    assert choose_pods(WORKLOADS, "web") == [WEB]


def test_the_user_chooses_among_several_stores():
    workloads = {**WORKLOADS, server("log-0", volumes=[CLAIM]).pod: "default/log"}
    with pytest.raises(Invalid, match="add one to the command\n  default/db\n  default/log"):
        choose_pods(workloads, "")
    with pytest.raises(Invalid, match="unknown workload 'dbs'"):
        choose_pods(workloads, "dbs")


def test_an_own_client_gets_the_same_tests_and_must_fail_over():
    members = [member_of(pod, "default/db", 0, "") for pod in STORE]
    database = database_of(members, client="./client")
    options = Options(env={"ACKS": "all"})
    tests = list(plan_tests(database, options, list(QUESTIONS), nodes=3, runtime="oci"))
    assert [test.name for test in tests if test.skipped] == ["operator"]
    for test in tests[:-1]:
        scenario = scenario_of(test.name, test.spec)
        (load,) = scenario.load
        assert scenario.apps[0].leader.client
        assert (load.client.run, dict(load.client.env)["ACKS"]) == ("./client", "all")
        assert load.needs_setup
        assert bool(load.failover) == (test.name in ("node", "partition", "freeze"))


@pytest.mark.parametrize("flag", ["--engine=redis", "--sentinel-group=a", "--service=a"])
def test_flags_of_the_built_in_clients_are_refused(flag, capsys):
    assert main(["chaos", "database", "--name", "a", "--client", "./client", flag]) == 2
    assert "does not apply to --client" in capsys.readouterr().err


class Store(BaseHTTPRequestHandler):
    def answer(self):
        name, _, rest = self.path.partition("?")[0].removeprefix("/sets/").partition("/")
        sets = self.server.sets
        if self.command == "PUT":
            sets.setdefault(name, [])
        self.send_response(200 if name in sets else 404)
        self.end_headers()
        if name in sets and self.command == "POST":
            sets[name].append(int(rest))
        elif name in sets and self.command == "GET":
            self.wfile.write(json.dumps(True if rest else sets[name]).encode())
        elif self.command == "DELETE":
            del sets[name]

    do_GET = do_PUT = do_POST = do_DELETE = answer

    def log_message(self, *_):
        pass


@pytest.mark.slow
def test_the_printed_template_is_short_and_speaks_the_protocol(capsys):
    assert main(["chaos", "client"]) == 0
    template = capsys.readouterr().out
    assert len(template.splitlines()) <= 80

    def answers(port, *names):
        env = {"K8SLITE_POD_IP": "127.0.0.1", "K8SLITE_LOAD": "a", "CLIENT_PORT": str(port)}
        lines = "".join(json.dumps({"f": f, "value": 3}) + "\n" for f in names)
        command = [sys.executable, "-c", template]
        output = subprocess.check_output(command, input=lines, text=True, env=os.environ | env)
        return [(each["type"], each.get("value")) for each in map(json.loads, output.splitlines())]

    with HTTPServer(("127.0.0.1", 0), Store) as store:
        store.sets = {}
        threading.Thread(target=store.serve_forever, args=(0.01,), daemon=True).start()
        try:
            found = answers(store.server_port, "setup", "leader", "add", "read", "drop", "read")
        finally:
            store.shutdown()
    done = ("ok", None)
    assert found == [done, ("ok", True), done, ("ok", [3]), done, ("gone", None)]
    assert answers(store.server_port, "add") == [("fail", None)]
