"""Measures one fresh cluster, reports in JSON lines on stdout, and removes the cluster.

Three processes take part, each the parent of the next:

- The janitor waits until stdin is closed, which also happens if the benchmark is killed. It then
  kills its descendants and removes what they have created.
- The reaper adopts the cluster's daemons, so that their CPU time stays in its process tree. For
  Kubernetes, it is the init process of a PID namespace.
- The worker starts the cluster and measures it.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import signal
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

import trio

from k8slite.bench.clusters import COMMAND, output_of
from k8slite.bench.pods import isolation
from k8slite.bench.pods.kubectl import Kubectl, write_image
from k8slite.bench.pods.kubernetes import open_kubernetes_with_node
from k8slite.bench.pods.lifecycle import Lifecycle
from k8slite.bench.pods.options import PARTS, Options
from k8slite.bench.pods.report import Figure
from k8slite.bench.pods.requirements import search_path
from k8slite.bench.pods.transfers import Transfers
from k8slite.bench.pods.usage import Meter, Process, process_tree
from k8slite.bench.rounds import KUBERNETES
from k8slite.cluster.launcher import janitor
from k8slite.cluster.state.layout import Layout
from raftkv.base.linux.syscalls import PR_SET_CHILD_SUBREAPER, libc, pidfd_open
from raftkv.base.nursery import first_leaf
from raftkv.bench.children import tell
from raftkv.bench.command import TOLD

REAP_SECONDS: Final = 5.0


def main(side: str, options: Options) -> None:
    """Run the janitor."""
    signal.signal(signal.SIGTERM, lambda *_: None)  # the benchmark gets it too, and closes stdin
    libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    with _reporting_errors(), contextlib.ExitStack() as cleanup:
        work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="k8slite-bench-")))
        work.chmod(0o711)
        tempfile.tempdir = str(work)
        os.environ.update(PATH=search_path(), K8SLITE_HOME=str(work))
        if side == KUBERNETES:
            isolation.unshare_pids()
            cgroup = cleanup.enter_context(isolation.temporary_cgroup(work))
            worker = partial(trio.run, _measure_kubernetes, work, cgroup, options)
            reaper = _fork(partial(_reap, worker, partial(isolation.isolate, work)))
        else:
            name = f"bench-pods-{os.getpid()}"
            cleanup.callback(janitor.main, name, str(work / name))
            reaper = _fork(partial(_reap, partial(_measure_k8slite, work, name, options)))
        cleanup.callback(_kill_descendants)
        reaper_exit = pidfd_open(reaper)
        select.select([sys.stdin.fileno(), reaper_exit], [], [])
        _kill(process_tree(reaper)[1:])  # the reaper ends last, to collect their CPU time
        select.select([reaper_exit], [], [], REAP_SECONDS)


@contextlib.contextmanager
def _reporting_errors() -> Iterator[None]:
    try:
        yield
    except* TOLD as errors:
        with contextlib.suppress(BrokenPipeError):
            tell({"failed": str(first_leaf(errors)) or "timed out; the machine may be busy"})


def _fork(function: Callable[[], object]) -> int:
    """Run a function in a child process, and return the child's PID."""
    if pid := os.fork():
        return pid
    try:
        with _reporting_errors():
            function()
    except Exception:
        traceback.print_exc()
    finally:
        os._exit(0)


def _reap(worker: Callable[[], object], prepare: Callable[[], None] = lambda: None) -> None:
    libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    prepare()
    pid = _fork(worker)
    while os.wait()[0] != pid:
        pass
    # The kernel discards the CPU time of processes that end with their PID namespace, so it would
    # look like the work of other programs.
    _kill_descendants()


def _kill(processes: list[Process]) -> None:
    for process in processes:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(process.pid, signal.SIGKILL)


def _kill_descendants() -> None:
    while descendants := process_tree(os.getpid())[1:]:
        _kill(descendants)
        with contextlib.suppress(ChildProcessError):
            os.wait()


def _measure_k8slite(work: Path, name: str, options: Options) -> None:
    tell({"progress": "starting the cluster"})
    size = ["--control-planes", "1", "--nodes", "1"]
    output_of([*COMMAND, "up", "--detach", "--name", name, "--runtime", "oci", *size])
    output_of([*COMMAND, "image", "load", "--name", name, str(write_image(work))])
    _measure(Kubectl(Layout(work / name).kubeconfig), work, options)


async def _measure_kubernetes(work: Path, cgroup: str, options: Options) -> None:
    tell({"progress": "starting the cluster"})
    async with open_kubernetes_with_node(work, cgroup) as kubectl:
        await trio.to_thread.run_sync(_measure, kubectl, work, options)


def _measure(kubectl: Kubectl, work: Path, options: Options) -> None:
    meter = Meter(os.getppid())
    pods = Lifecycle(kubectl, meter, options)
    transfers = Transfers(kubectl, meter, options, work)
    parts = {
        "idle": pods.idle,
        "start": pods.start,
        "scale": pods.scale,
        "logs": pods.logs,
        "exec": transfers.exec,
        "cp": transfers.cp,
        "port-forward": transfers.port_forward,
    }
    transfers.start_pod()  # first, so that no part pays for unpacking the image
    figures: list[Figure] = []
    for name in PARTS:
        if name in options.only:
            tell({"progress": name})
            figures += parts[name]()
    tell({"figures": figures})


if __name__ == "__main__":
    main(sys.argv[1], Options(**json.loads(sys.argv[2])))
