"""Stores of real processes that are started with etcd's flags, as an operator has them."""

import contextlib
import json
import signal
import subprocess

from raftkv.base.serve_command import serve_command
from tests.ports import free_port
from tests.raftkv.cli.support import COMMAND, PATIENCE, ROOT, environment, raftkv
from tests.waiting import eventually


class Store:
    """Members are named m1, m2 and so on. `client_flags` go to each command."""

    def __init__(self, directory, size, flags, scheme):
        self.directory, self.flags, self.scheme = directory, flags, scheme
        self.names = [f"m{number}" for number in range(1, size + 1)]
        self.clients = {name: f"127.0.0.1:{free_port()}" for name in self.names}
        self.peers = {name: f"127.0.0.1:{free_port()}" for name in self.names}
        self.processes = {}
        self.client_flags = []

    @property
    def endpoints(self):
        return ",".join(self.clients.values())

    @property
    def initial_cluster(self):
        return ",".join(f"{name}={self.scheme}://{at}" for name, at in self.peers.items())

    def start(self, *names, source=ROOT, with_peers=True, flags=()):
        for name in names or self.names:
            command = serve_command(self.directory / name, program=COMMAND, name=name)
            command += ["--listen-client-urls", f"{self.scheme}://{self.clients[name]}"]
            if with_peers:
                command += ["--initial-cluster", self.initial_cluster]
            with (self.directory / f"{name}.log").open("ab") as log:
                self.processes[name] = subprocess.Popen(
                    [*command, *self.flags, *flags],
                    stdout=log,
                    stderr=log,
                    cwd=source,
                    env=environment() | {"PYTHONPATH": str(source)},
                )

    def stop(self, *names, how=signal.SIGKILL):
        for name in names or list(self.processes):
            self.processes[name].send_signal(how)
            self.processes[name].wait(PATIENCE)

    def log(self, name):
        return (self.directory / f"{name}.log").read_text()

    def run(self, line, timeout=20):
        words = [*line.split(), "--timeout", str(timeout), *self.client_flags]
        return raftkv(*words, endpoints=self.endpoints)

    def must(self, *lines):
        for line in lines:
            ran = self.run(line)
            assert ran.returncode == 0, (line, ran.stdout, ran.stderr)
        return ran.stdout

    def wait_healthy(self):
        eventually(lambda: self.run("status").returncode == 0)

    def statuses(self):
        found = json.loads(self.run("status -o json").stdout)
        return {status["name"]: status for status in found.values() if status}

    def followers(self):
        members = json.loads(self.must("member list -o json"))
        return [member["name"] for member in members if not member["leader"]]

    def protect(self):
        """Enable users: root, and ada, who may read and write below /app/."""
        self.must("user add root:root-word", "user grant-role root root", "user add ada:ada-word")
        self.must("role add app", "role grant-permission app readwrite /app/ --prefix")
        self.must("user grant-role ada app", "auth enable")
        self.client_flags += ["--user", "root:root-word"]


@contextlib.contextmanager
def open_store(directory, size, *flags, scheme="http", started=True):
    directory.mkdir(exist_ok=True)
    store = Store(directory, size, flags, scheme)
    try:
        if started:
            store.start()
            store.wait_healthy()
        yield store
    finally:
        store.stop()
