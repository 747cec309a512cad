"""Stands between a node's containerd and its OCI runtime, and confines the containers.

Run as `python -I -S wrapper.py NODE_FILE RUNTIME ARGUMENTS...`. containerd itself adds the devices
and capabilities of privileged containers, so the kubelet cannot limit them through CRI.
"""

from __future__ import annotations

import json
import os
import sys
from typing import Any

if __name__ == "__main__":  # executed by path and isolated
    sys.path.append(__file__.rpartition("/k8slite/kubelet/")[0])

from k8slite.kubelet.runtime.confinement.bundle import (
    confine,
    confine_process,
    covers_of,
    is_privileged,
    own_proc_of,
)
from k8slite.kubelet.runtime.confinement.devices import is_on_machine
from k8slite.kubelet.runtime.confinement.node import read_node
from k8slite.kubelet.runtime.shim.covers import cover_container
from k8slite.kubelet.runtime.shim.kernel import Failure, write_json
from k8slite.kubelet.runtime.shim.own_proc import link_own_proc


def _value_of(option: str, command: list[str]) -> str:
    return command[command.index(option) + 1]


def _read(path: str) -> Any:
    with open(path) as file:
        return json.load(file)


def create(node_file: str, command: list[str]) -> int:
    """Create a container, and return the runtime's exit code. Raises Failure or OSError."""
    node = read_node(node_file)
    path = f"{_value_of('--bundle', command)}/config.json"
    bundle = _read(path)
    linux = bundle["linux"]
    if is_privileged(linux):  # containerd has added all of the machine's devices
        linux["devices"] = [each for each in linux.get("devices") or () if not is_on_machine(each)]
    bundle = confine(bundle, node)
    write_json(path, bundle)
    if code := os.spawnv(os.P_WAIT, command[0], command):
        return code
    try:
        pid = _read(_value_of("--pid-file", command))
        cover_container(pid, **covers_of(bundle, node))
        link_own_proc(pid, **own_proc_of(bundle, node))
    except (Failure, OSError):
        delete = [*command[: command.index("create")], "delete", "--force", command[-1]]
        os.spawnv(os.P_WAIT, command[0], delete)
        raise
    return 0


def main(node_file: str, command: list[str]) -> int:
    try:
        if "create" in command:
            return create(node_file, command)
        if "exec" in command:
            process = _value_of("--process", command)
            write_json(process, confine_process(_read(process)))
        os.execv(command[0], command)
    except (Failure, OSError) as error:
        with open(_value_of("--log", command), "a") as log:  # containerd reports its last error
            print(json.dumps({"level": "error", "msg": str(error)}), file=log)
        return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2:]))
