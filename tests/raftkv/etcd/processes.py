"""Real servers with etcd's API: Debian's etcd, and raftkv members."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from raftkv.base.serve_command import serve_command
from tests.ports import free_port

START_SECONDS = 30.0
RAFTKV = ("-m", "raftkv.cli")
TINY_RAFTKV = ("-P", str(Path(__file__).parents[1] / "thresholds.py"))
"""Python's arguments for a member with tiny size thresholds."""


def wait_port(port: int, process: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
            return
        if process.poll() is not None:
            break
        time.sleep(0.05)
    raise AssertionError(f"{process.args!r} does not listen:\n{log.read_text()[-2000:]}")


@contextlib.contextmanager
def running(command: list[str], log: Path, *ports: int) -> Iterator[subprocess.Popen[bytes]]:
    """Run a process during the block, which is entered once it listens on the ports."""
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT)
    try:
        for port in ports:
            wait_port(port, process, log)
        yield process
    finally:
        process.terminate()
        try:
            process.wait(10)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


@contextlib.contextmanager
def etcd(directory: Path, *flags: str) -> Iterator[str]:
    """Run a single member of Debian's etcd; yields its `HOST:PORT`."""
    directory.mkdir(exist_ok=True)
    client, peer = free_port(), free_port()
    url = f"http://127.0.0.1:{client}"
    peer_url = f"http://127.0.0.1:{peer}"
    command = ["etcd", "--data-dir", str(directory / "etcd"), "--logger=zap", "--log-level=error"]
    command += ["--listen-client-urls", url, "--advertise-client-urls", url]
    command += ["--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url]
    command += ["--initial-cluster", f"default={peer_url}", *flags]
    with running(command, directory / "etcd.log", client):
        yield f"127.0.0.1:{client}"


class EtcdMembers:
    """A cluster of Debian's etcd, whose members (counted from 0) can be killed and restarted.

    `tls`: files of CA, certificate and key; clients need a certificate of that CA.
    """

    def __init__(self, directory: Path, members: int, tls: tuple[str, str, str] | None) -> None:
        self._directory = directory
        self._tls = tls
        self._ports = [(free_port(), free_port()) for _ in range(members)]
        self.addresses = [f"127.0.0.1:{client}" for client, _ in self._ports]
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    @property
    def urls(self) -> list[str]:
        return [f"{'https' if self._tls else 'http'}://{each}" for each in self.addresses]

    def start(self, *numbers: int) -> None:
        """Start members and wait until they listen. With a majority they serve soon afterwards."""
        given = ",".join(f"m{n}=http://127.0.0.1:{p}" for n, (_, p) in enumerate(self._ports))
        for n in numbers:
            url, peer = self.urls[n], f"http://127.0.0.1:{self._ports[n][1]}"
            command = ["etcd", "--name", f"m{n}", "--data-dir", str(self._directory / f"m{n}")]
            command += ["--logger=zap", "--log-level=error", "--initial-cluster", given]
            command += [
                "--listen-client-urls",
                url,
                "--advertise-client-urls",
                url,
            ]
            command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
            if self._tls:
                ca, certificate, key = self._tls
                command += ["--trusted-ca-file", ca, "--cert-file", certificate, "--key-file", key]
                command += ["--client-cert-auth"]
            with (self._directory / f"m{n}.log").open("ab") as output:
                self.processes[n] = subprocess.Popen(
                    command, stdout=output, stderr=subprocess.STDOUT
                )
        for n in numbers:
            wait_port(self._ports[n][0], self.processes[n], self._directory / f"m{n}.log")

    def kill(self, number: int) -> None:
        process = self.processes.pop(number)
        process.kill()
        process.wait()


@contextlib.contextmanager
def etcd_members(
    directory: Path, members: int = 3, tls: tuple[str, str, str] | None = None
) -> Iterator[EtcdMembers]:
    directory.mkdir(exist_ok=True)
    cluster = EtcdMembers(directory, members, tls)
    try:
        cluster.start(*range(members))
        yield cluster
    finally:
        for number in list(cluster.processes):
            cluster.kill(number)


class Members(list[str]):
    """Addresses (`HOST:PORT`) of the members for etcd clients, and for raftkv clients."""

    def __init__(self) -> None:
        super().__init__()
        self.native: list[str] = []


@contextlib.contextmanager
def raftkv(
    directory: Path, *flags: str, members: int = 1, program: Sequence[str] = RAFTKV
) -> Iterator[Members]:
    """Run raftkv members with `--etcd-listen`."""
    directory.mkdir(exist_ok=True)
    numbers = range(1, members + 1)
    peers = {n: free_port() for n in numbers}
    given = {f"m{n}": f"127.0.0.1:{port}" for n, port in peers.items()}
    addresses = Members()
    with contextlib.ExitStack() as stack:
        for n in numbers:
            client, front = free_port(), free_port()
            command = serve_command(
                directory / f"m{n}",
                "--campaign",
                *flags,
                program=[sys.executable, *program],
                name=f"m{n}",
                peers=given,
                client_listen=f"127.0.0.1:{client}",
                etcd_listen=f"127.0.0.1:{front}",
            )
            stack.enter_context(running(command, directory / f"m{n}.log", client, front))
            addresses.append(f"127.0.0.1:{front}")
            addresses.native.append(f"127.0.0.1:{client}")
        yield addresses


def etcdctl(
    endpoints: Sequence[str], *arguments: str, given: str = "", flags: Sequence[str] = ()
) -> str:
    """Run etcdctl, which must succeed, and return its output."""
    where = [f"--endpoints={','.join(endpoints)}"] if endpoints else []
    ran = subprocess.run(
        ["etcdctl", *where, *flags, *arguments],
        env={**os.environ, "ETCDCTL_API": "3"},
        input=given,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert ran.returncode == 0, f"etcdctl {arguments}: {ran.stdout}{ran.stderr}"
    return ran.stdout
