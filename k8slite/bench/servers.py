"""Runs an API server with its store for a measurement: ours, or Kubernetes' own for comparison.

Owns the processes. Both servers get the same certificate and the same token of an administrator.
"""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import trio

from k8slite.bench.clusters import Api, Cluster
from k8slite.bench.connections import Target
from k8slite.cluster.identity.kubeconfig import kubeconfig
from k8slite.cluster.identity.pki import identities
from k8slite.cluster.settings.address_ranges import DEFAULT_SERVICES
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.upstream import commands, programs
from k8slite.cluster.upstream.credentials import make_credentials
from raftkv.base.host import Address
from raftkv.base.python import module_command
from raftkv.bench.processes import BenchFailed, Running, free_ports, open_processes
from raftkv.bench.stores.etcd import open_etcd
from raftkv.bench.stores.members import open_members
from raftkv.bench.stores.table import open_store

HOST = "127.0.0.1"
TOKEN = "bench-token"
TOKENS = "tokens.csv"
READY_SECONDS = 60.0
UNTHROTTLED = ("--kube-api-qps", "100000", "--kube-api-burst", "100000")
"""By default, Kubernetes' components limit themselves to 20 or 50 requests per second."""


def find_program(name: str) -> str:
    """The path of a component of Kubernetes. Raises BenchFailed."""
    try:
        return programs.find(name)
    except programs.UnusableProgram as error:
        raise BenchFailed(str(error)) from None


@contextlib.asynccontextmanager
async def open_apiserver(members: int, store: str = "raftkv") -> AsyncIterator[Cluster]:
    """Run our API server alone, over `members` of raftkv or etcd. Raises BenchFailed."""
    with tempfile.TemporaryDirectory(prefix="k8slite-bench-") as home:
        opened = open_etcd if store == "etcd" else open_members
        async with opened(members, Path(home)) as stored:
            target = _credentials(Path(home))
            flags = [
                f"--tls-cert-file={home}/apiserver.crt",
                f"--tls-private-key-file={home}/apiserver.key",
                f"--service-account-signing-key-file={home}/service-accounts.key",
                f"--token-auth-file={home}/{TOKENS}",
                *_store_flags(stored),
            ]
            listen = ["--listen", f"{HOST}:{target.port}"]
            command = module_command("k8slite.programs.apiserver", *listen, *flags)
            async with _open_server("apiserver", command, target.port, Path(home)) as pid:
                await _wait_for(target, "/readyz")
                yield Cluster(Api(target), {"apiserver": pid, **_pids(stored)})


@contextlib.asynccontextmanager
async def open_kubernetes(
    members: int,
    components: Sequence[str] = (),
    options: Sequence[str] = (),
    store: str = "etcd",
    *,
    component_options: Sequence[str] = (),
) -> AsyncIterator[Cluster]:
    """Run kube-apiserver over `members` of a store with etcd's API. Raises BenchFailed.

    `components`: "scheduler" and "controller-manager", if they are to run, too. `options`: more
    flags for kube-apiserver. `component_options`: more flags for the other components.
    """
    async with contextlib.AsyncExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="k8slite-bench-")))
        stored = await stack.enter_async_context(open_store(store, members, parent=str(home)))
        pids = _pids(stored)

        async def start(name: str, port: int, *flags: str) -> None:
            listen = ["--bind-address", HOST, "--secure-port", str(port)]
            command = [find_program(f"kube-{name}"), *flags, *listen]
            pids[name] = await stack.enter_async_context(_open_server(name, command, port, home))

        target = _credentials(home)
        urls = [f"http://{each}" for each in stored.endpoints]
        await start(
            "apiserver",
            target.port,
            *commands.apiserver_flags(home, HOST, target.port, urls, DEFAULT_SERVICES[0]),
            commands.AUTHORIZATION,
            f"--token-auth-file={home}/{TOKENS}",
            "--endpoint-reconciler-type=none",  # an endpoint cannot have a loopback address
            *options,
        )
        await _wait_for(target, "/readyz")
        for name, port in zip(components, free_ports(len(components)), strict=True):
            flags = commands.elected_flags(name, home, f"{HOST}:{target.port}")
            # Only an administrator is exempt from the API server's flow control.
            flags = [each for each in flags if each != commands.OWN_ACCOUNTS]
            flags += component_options
            await start(name, port, *flags, f"--kubeconfig={home}/kubeconfig", *UNTHROTTLED)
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


def _credentials(home: Path) -> Target:
    """Write a cluster's certificates, a token and a kubeconfig. Returns how to connect."""
    server = Address(HOST, free_ports(1)[0])
    make_credentials(home, identities(ClusterSpec(control_planes=1), [HOST], []), server)
    (home / "kubeconfig").write_text(kubeconfig("bench", server, home))
    (home / TOKENS).write_text(f"{TOKEN},admin,u0,system:masters\n")
    return Target(*server, str(home / "ca.crt"), TOKEN)
