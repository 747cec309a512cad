"""Single database servers on loopback, for the ready-made clients."""

import contextlib
import os
import signal
import subprocess
import tempfile
from pathlib import Path

import attrs

from tests.needs import require_tool
from tests.ports import free_port

NOBODY = 65534
SMALL_MARIADB = ("--innodb-log-file-size=4M", "--innodb-buffer-pool-size=16M")


@attrs.frozen
class Server:
    process: subprocess.Popen
    env: dict

    @contextlib.contextmanager
    def frozen(self):
        # PostgreSQL's backends are children in sessions of their own.
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        pids = [self.process.pid, *map(int, children.read_text().split())]
        try:
            send(pids, signal.SIGSTOP)
            # On a busy machine, other threads can serve a request before the signal reaches them.
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED)
            yield pids
        finally:
            send(pids, signal.SIGCONT)


def send(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def start_of(pid):
    """Orders processes by their age."""
    with contextlib.suppress(OSError):
        return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19]), pid
    return 0, pid


def postgresql_programs():
    directory = subprocess.check_output([require_tool("pg_config"), "--bindir"], text=True).strip()
    require_tool(f"{directory}/postgres")
    return directory


@contextlib.contextmanager
def started(command, **options):
    with subprocess.Popen(
        command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **options
    ) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGINT)


@contextlib.contextmanager
def redis(directory, port, *flags):
    command = [require_tool("redis-server"), "--bind", "127.0.0.1", "--port", port, "--save", ""]
    with started([*command, "--requirepass", "a secret", *flags], cwd=directory) as process:
        yield Server(process, {"CLIENT_PORT": port, "CLIENT_PASSWORD": "a secret"})


@contextlib.contextmanager
def sentinel(directory, port, more=""):
    own = str(free_port())
    Path(directory, "sentinel.conf").write_text(
        f"bind 127.0.0.1\nport {own}\nsentinel monitor shop 127.0.0.1 {port} 1\n{more}"
    )
    command = [require_tool("redis-server"), "sentinel.conf", "--sentinel"]
    with redis(directory, port) as server, started(command, cwd=directory):
        yield attrs.evolve(server, env=server.env | {"CLIENT_PORT": own, "CLIENT_MASTER": "shop"})


@contextlib.contextmanager
def etcd(directory, port, *more, scheme="http"):
    url, peer = f"{scheme}://127.0.0.1:{port}", f"http://127.0.0.1:{free_port()}"
    flags = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
    flags += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
    flags += [f"--initial-cluster=default={peer}", "--election-timeout=500", *more]
    with started([require_tool("etcd"), *flags], cwd=directory) as process:
        yield Server(process, {"CLIENT_PORT": port})


@contextlib.contextmanager
def postgresql(directory, port):
    programs, options = postgresql_programs(), {"cwd": directory}
    if os.geteuid() == 0:  # PostgreSQL refuses to run as root
        os.chown(directory, NOBODY, NOBODY)
        options |= {"user": NOBODY, "group": NOBODY}
    initdb = [f"{programs}/initdb", "--no-sync", "--no-locale", "-U", "shop", "data"]
    subprocess.run(initdb, check=True, capture_output=True, **options)
    flags = ["-D", "data", "-F", "-h", "127.0.0.1", "-p", port, "-k", ""]
    with started([f"{programs}/postgres", *flags], **options) as process:
        yield Server(process, {"CLIENT_PORT": port, "CLIENT_USER": "shop"})


def create_mariadb_accounts(directory):
    """Create the system tables, and root without a password. The core package has no installer."""
    server = Path(require_tool("mariadbd")).resolve()
    tables = next(server.parents[1].glob("share/m*/m*_system_tables.sql"))
    script = "CREATE DATABASE mysql;\nUSE mysql;\nSET @auth_root_socket = NULL;\n"
    script += tables.read_text() + tables.with_stem(f"{tables.stem}_data").read_text()
    command = [server, "--no-defaults", f"--datadir={directory}", "--user=root", "--bootstrap"]
    subprocess.run([*command, *SMALL_MARIADB], input=script, text=True, check=True)


@contextlib.contextmanager
def mariadb(directory, port, *flags):
    command = [require_tool("mariadbd"), "--no-defaults", f"--datadir={directory}", "--user=root"]
    command += ["--bind-address=127.0.0.1", f"--port={port}", "--socket=socket", *SMALL_MARIADB]
    command += flags or ["--skip-grant-tables"]
    with started(command) as process:
        try:
            yield Server(process, {"CLIENT_PORT": port})
        finally:
            process.kill()  # it ignores SIGINT


@contextlib.contextmanager
def mongodb(directory, port, *flags):
    """A replica set of one member, since a standalone server has no transactions."""
    import pymongo

    command = [require_tool("mongod"), f"--dbpath={directory}", f"--port={port}", "--nounixsocket"]
    with started([*command, "--replSet=shop", *flags]) as process:
        try:
            with pymongo.MongoClient("127.0.0.1", int(port), directConnection=True) as client:
                config = {"_id": "shop", "members": [{"_id": 0, "host": f"127.0.0.1:{port}"}]}
                client.admin.command("replSetInitiate", config)
            yield Server(process, {"CLIENT_PORT": port})
        finally:
            process.kill()


@contextlib.contextmanager
def server_for(client):
    serve = {"redis": redis, "redis-sentinel": sentinel, "etcd": etcd, "postgresql": postgresql}
    serve |= {"mariadb": mariadb, "mongodb": mongodb}
    with (
        tempfile.TemporaryDirectory() as directory,
        serve[client](directory, str(free_port())) as found,
    ):
        yield found
