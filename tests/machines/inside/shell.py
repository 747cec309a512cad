"""Runs commands in a guest as its users would."""

import json
import os
import shlex
import subprocess

SMALL = "--detach --control-planes 1 --nodes 1"
NEEDS_ROOT = {"disks", "ipvs", "stress"}
NEEDS_CONTAINERS = {
    "containers", "container-users", "dns-faults", "iptables", "ipvs", "network-policies",
    "nftables", "node-faults", "outbound", "resource-limits", "stress", "isolated-nodes",
}  # fmt: skip


def sh(script, code=0):
    """The output of a script, which must exit with this code."""
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(["bash", "-ec", script], text=True, **pipes)
    assert done.returncode == code, f"{script}\n{done.stdout}"
    return done.stdout


def as_ann(script):
    """A command that runs a script in a login session of an ordinary user, and logs out."""
    settings = f"set -e; export PATH={os.environ['PATH']} K8SLITE_OFFLINE=1"
    return shlex.join(["su", "--login", "ann", "-c", f"{settings}; {script}"])


def lacks_in(output):
    """The checks that are not ok in the output of `doctor -o json`, which is also summed up."""
    report = json.loads(output[output.index("{") :])
    lacks = {each["check"]: each["detail"] for each in report["checks"] if each["status"] != "ok"}
    facts = "; ".join(report["machine"][key] for key in ("system", "kernel", "cgroups", "user"))
    print(f"\n{facts}: {len(report['checks']) - len(lacks)} checks are ok")
    for check, detail in lacks.items():
        print(f"    {check}: {detail}")
    return set(lacks)
