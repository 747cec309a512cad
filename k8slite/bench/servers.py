"""Runs an API server with its store for a measurement: ours, or Kubernetes' own for comparison.

Owns the processes. Both servers get the same certificate and the same token of an administrator.
"""

from __future__ import annotations

import contextlib
import datetime
import ipaddress
import json
import shutil
import tempfile
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from k8slite.bench.clusters import Api, Cluster
from k8slite.bench.connections import Target
from raftkv.base.python import module_command
from raftkv.bench.processes import BenchFailed, Running, free_ports, open_processes
from raftkv.bench.stores.etcd import open_etcd
from raftkv.bench.stores.members import open_members
from raftkv.bench.stores.table import open_store

__all__ = ["find_program", "open_apiserver", "open_kubernetes"]

HOST = "127.0.0.1"
TOKEN = "bench-token"
READY_SECONDS = 60.0
UNTHROTTLED = ("--kube-api-qps", "100000", "--kube-api-burst", "100000")
"""By default, Kubernetes' components limit themselves to 20 or 50 requests per second."""


def find_program(name: str) -> str:
    """The path of a component of Kubernetes. Raises BenchFailed."""
    path = shutil.which(name)
    if path is None:
        raise BenchFailed(
            f"{name} is not in the PATH; get it from a release of Kubernetes, or from "
            "conda-forge's kubernetes-server"
        )
    return path


@contextlib.asynccontextmanager
async def open_apiserver(members: int, store: str = "raftkv") -> AsyncIterator[Cluster]:
    """Run our API server alone, over `members` of raftkv or etcd. Raises BenchFailed."""
    with tempfile.TemporaryDirectory(prefix="k8slite-bench-") as home:
        opened = open_etcd if store == "etcd" else open_members
        async with opened(members, Path(home)) as stored:
            target, flags = _credentials(Path(home))
            flags += _store_flags(stored)
            listen = ["--listen", f"{HOST}:{target.port}"]
            command = module_command("k8slite.programs.apiserver", *listen, *flags)
            async with _open_server("apiserver", command, target.port, Path(home)) as pid:
                await _wait_for(target, "/readyz")
                yield Cluster(Api(target), {"apiserver": pid, **_pids(stored)})


@contextlib.asynccontextmanager
async def open_kubernetes(
    members: int, components: Sequence[str] = (), options: Sequence[str] = (), store: str = "etcd"
) -> AsyncIterator[Cluster]:
    """Run kube-apiserver over `members` of a store with etcd's API. Raises BenchFailed.

    `components`: "scheduler" and "controller-manager", if they are to run, too. `options`: more
    flags for kube-apiserver.
    """
    async with contextlib.AsyncExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="k8slite-bench-")))
        stored = await stack.enter_async_context(open_store(store, members, parent=str(home)))
        pids = _pids(stored)

        async def start(name: str, port: int, *flags: str) -> None:
            listen = ["--bind-address", HOST, "--secure-port", str(port)]
            command = [find_program(f"kube-{name}"), *listen, *flags]
            pids[name] = await stack.enter_async_context(_open_server(name, command, port, home))

        target, flags = _credentials(home)
        await start(
            "apiserver",
            target.port,
            *flags,
            *_store_flags(stored),
            *options,
            "--authorization-mode",
            "Node,RBAC",
            "--advertise-address",
            HOST,
            "--endpoint-reconciler-type",
            "none",
            "--service-cluster-ip-range",
            "10.96.0.0/16",
            "--service-account-key-file",
            target.ca,
            "--service-account-issuer",
            "https://kubernetes.default.svc",
        )
        await _wait_for(target, "/readyz")
        for name, port in zip(components, free_ports(len(components)), strict=True):
            await start(name, port, "--kubeconfig", _kubeconfig(target, home), *UNTHROTTLED)
        if "controller-manager" in components:
            await _wait_for(target, "/api/v1/namespaces/default/serviceaccounts/default")
        yield Cluster(Api(target), pids)


@contextlib.asynccontextmanager
async def _open_server(name: str, command: list[str], port: int, home: Path) -> AsyncIterator[int]:
    """Start a server process, and yield its PID once it is listening."""
    await trio.Path(home / name).mkdir()
    async with open_processes(name, [f"{HOST}:{port}"], [command], home / name) as running:
        yield running.processes[0].pid


async def _wait_for(target: Target, path: str) -> None:
    with trio.move_on_after(READY_SECONDS):
        while True:
            with contextlib.suppress(BenchFailed, OSError):
                await trio.to_thread.run_sync(Api(target).fetch, "GET", path)
                return
            await trio.sleep(0.1)
    raise BenchFailed(f"{path} is not served after {READY_SECONDS:.0f} s")


def _pids(stored: Running) -> dict[str, int]:
    return {f"{stored.store}-{n}": each.pid for n, each in enumerate(stored.processes, 1)}


def _store_flags(stored: Running) -> list[str]:
    if stored.store != "raftkv":
        return ["--etcd-servers", ",".join(f"http://{each}" for each in stored.endpoints)]
    return ["--store", ",".join(stored.endpoints)]


def _credentials(home: Path) -> tuple[Target, list[str]]:
    """Write certificate, key and token. Returns how to connect, and the flags of either server."""
    certificate, key = _certificate(home)
    tokens = home / "tokens.csv"
    tokens.write_text(f"{TOKEN},admin,u0,system:masters\n")
    flags = ["--tls-cert-file", certificate, "--tls-private-key-file", key]
    flags += ["--token-auth-file", str(tokens), "--service-account-signing-key-file", key]
    return Target(HOST, free_ports(1)[0], certificate, TOKEN), flags


def _kubeconfig(target: Target, home: Path) -> str:
    server = {"server": f"https://{HOST}:{target.port}", "certificate-authority": target.ca}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "bench", "cluster": server}],
        "users": [{"name": "bench", "user": {"token": target.token}}],
        "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench"}}],
        "current-context": "bench",
    }
    path = home / "kubeconfig"
    if not path.exists():
        path.write_text(json.dumps(config))
    return str(path)


def _certificate(directory: Path) -> tuple[str, str]:
    """A self-signed certificate for 127.0.0.1, and its key, as files."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "bench")])
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder(
            name,
            name,
            key.public_key(),
            x509.random_serial_number(),
            now - datetime.timedelta(hours=1),
            now + datetime.timedelta(days=1),
        )
        .add_extension(x509.BasicConstraints(True, 0), critical=True)
        .add_extension(
            x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]),
            critical=False,
        )
        .sign(key, hashes.SHA256())
    )
    paths = directory / "apiserver.pem", directory / "apiserver.key"
    paths[0].write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    paths[1].write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
    )
    return str(paths[0]), str(paths[1])
