"""The data and log directories are read from the process that listens on the server's port."""

import subprocess
import sys

import pytest

from k8slite.lab.tools.suites.database.handshake import directories_of

SERVER = """
import socket, sys
files = [open(name, "w") for name in sys.argv[1:]]
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
sys.stdin.read()
"""


@pytest.mark.parametrize(
    ("files", "link", "expected"),
    [
        (["backups/dump.sql"], "", ["work"]),
        ([], "../log", ["log", "work"]),
        (["log/binlog.000002", "work/ibdata1"], "", ["log", "work"]),
        (["log/0-0.wal", "snap/db"], "", ["log", "snap"]),
    ],
    ids=["redis", "postgresql", "mysql", "etcd"],
)
def test_only_the_directories_of_data_and_log_are_found(tmp_path, files, link, expected):
    root = tmp_path.resolve()
    for name in ("work", "log", "snap", "backups"):
        (root / name).mkdir()
    if link:
        (root / "work" / "pg_wal").symlink_to(link)
    command = [sys.executable, "-c", SERVER, *(root / name for name in files)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=root / "work", **pipes) as server:
        port = int(server.stdout.readline())
        assert directories_of(port) == [str(root / name) for name in expected]
