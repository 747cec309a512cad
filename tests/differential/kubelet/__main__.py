"""Print the facts of one kubelet as JSON. `kubernetes` needs root, a kubelet and containerd."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import trio

from k8slite.bench.clusters import COMMAND, output_of
from k8slite.bench.pods import isolation
from k8slite.bench.pods.kubectl import Kubectl, write_image
from k8slite.bench.pods.kubernetes import open_kubernetes_with_node
from k8slite.bench.pods.requirements import search_path
from tests.differential.kubelet.pods import observe


def on_k8slite(work, *options):
    name = ["--name", f"kubelet-{os.getpid()}"]
    try:
        output_of([*COMMAND, "up", "--detach", *name, "--control-planes=1", "--nodes=1", *options])
        output_of([*COMMAND, "image", "load", *name, str(write_image(work))])
        print(json.dumps(observe(Kubectl(work / name[1] / "kubeconfig"))))
    finally:
        subprocess.run([*COMMAND, "down", *name], stdout=sys.stderr, check=False)


def on_kubernetes(work):
    async def run(cgroup):
        async with open_kubernetes_with_node(work, cgroup) as kubectl:
            print(json.dumps(await trio.to_thread.run_sync(observe, kubectl)), flush=True)

    with isolation.temporary_cgroup(work) as cgroup:
        isolation.unshare_pids()
        if pid := os.fork():
            os.waitpid(pid, 0)
            return
        # The node's processes end with this one, which is the first of their PID namespace.
        try:
            isolation.isolate(work)
            trio.run(run, cgroup)
        except BaseException as error:
            sys.excepthook(type(error), error, error.__traceback__)
        finally:
            os._exit(0)


def main(side, *options):
    with tempfile.TemporaryDirectory(prefix="k8slite-kubelet-") as directory:
        work = Path(directory)
        work.chmod(0o711)
        tempfile.tempdir = directory
        os.environ.update(PATH=search_path(), K8SLITE_HOME=directory)
        {"k8slite": on_k8slite, "kubernetes": on_kubernetes}[side](work, *options)


if __name__ == "__main__":
    main(*sys.argv[1:])
