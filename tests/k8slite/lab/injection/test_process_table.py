"""Which processes below a shim make a running container. The test's process is the shim."""

import json
import os
import subprocess
from types import SimpleNamespace

from k8slite.kubelet.runtime.local.records import start_time
from k8slite.lab.injection.processes.pods.processes import ProcessTable

POD = SimpleNamespace(node="node-1", obj={"metadata": {"uid": "1"}})


def record_container(nodes, main_pid):
    shim = os.getpid()
    files = {
        "containers/c/state.json": {"pid": main_pid, "shim": shim, "shim_start": start_time(shim)},
        "containers/c/config.json": {"sandbox_id": "s", "config": {"name": "app"}},
        "sandboxes/s/config.json": {"config": {"pod_uid": "1"}},
    }
    for name, content in files.items():
        path = nodes / POD.node / "runtime" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(content))


def test_only_its_main_process_makes_a_container_run(tmp_path):
    with (
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other,
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as main,
    ):
        assert not ProcessTable(tmp_path, "oci").has_processes(POD)
        record_container(tmp_path, main.pid)
        (container,) = ProcessTable(tmp_path, "oci").containers_of(POD)
        assert container.pids[0] == main.pid
        assert other.pid in container.pids

        main.communicate()
        table = ProcessTable(tmp_path, "oci")
        assert table.containers_of(POD) == []
        assert table.has_processes(POD)
