"""Compare our API server with the kube-apiserver in the PATH, for every field of every kind.

Each field gets valid and invalid values in a creation, an update, an apply and an update of the
status, all as dry runs. Then the stories run. Each difference is printed once:
`-` only kube-apiserver said this, `+` only ours did. With another version than 1.36, some
differences are those between the versions.

The stories are in stories.txt. Further requests mix patches and applies from several field
managers.
"""

from __future__ import annotations

import argparse
import re
import sys
import time
from collections import Counter
from contextlib import closing

import trio

from k8slite.bench.clusters import output_of
from k8slite.bench.servers import find_program, open_apiserver, open_kubernetes
from raftkv.bench.processes import BenchFailed
from tests.differential.recorded import Answers, keyed, load, save
from tests.differential.requests import Request, by_kind
from tests.differential.server import Server
from tests.differential.stories import stories

WAIT_SECONDS = 2.0
GATES = (
    "ContainerRestartRules", "DRAConsumableCapacity", "DRADeviceBindingConditions",
    "DRADeviceTaints", "DRAExtendedResource", "DRAPartitionableDevices",
    "DeploymentReplicaSetTerminatingReplicas", "EnvFiles", "HPAConfigurableTolerance",
    "HostnameOverride", "ImageVolume", "MutableCSINodeAllocatableCount",
    "RelaxedServiceNameValidation", "ResourceHealthStatus", "StrictIPCIDRValidation",
)  # fmt: skip


def compare(
    theirs: Server, ours: Server, name: str, requests: list[Request], agreed: Answers
) -> Counter[str]:
    """Print the differences. Returns the numbers of requests, and of same answers and statuses.

    Answers that are the same are added to `agreed`.
    """
    counts: Counter[str] = Counter()
    told: set[str] = set()
    for key, request in keyed(requests):
        if request.method == "WAIT":
            time.sleep(WAIT_SECONDS)
            continue
        expected, found = theirs.ask(request), ours.ask(request)
        if "dryRun" in request.path and re.search("unknown field|not declared in", str(expected)):
            continue  # a field of a newer version
        lines = differences(expected, found)
        statuses = [line for line in lines if line[2:].startswith("status ")]
        counts.update(requests=1, answers=not lines, statuses=not statuses)
        if not lines:
            agreed[key] = sorted(expected)
        news = [line for line in lines if line not in statuses and _pattern(line) not in told]
        told.update(map(_pattern, news))
        if news or statuses:
            print(f"{name}: {request.title}", *statuses, *news, sep="\n  ", flush=True)
    return counts


def differences(expected: set[str], found: set[str]) -> list[str]:
    lines = [f"- {each}" for each in sorted(expected - found)]
    lines += [f"+ {each}" for each in sorted(found - expected)]
    if any(line.startswith("- status ") for line in lines):
        return [line for line in lines if line[2:3] != "."]  # not all fields of the accepted object
    return lines


def _pattern(line: str) -> str:
    """What is left of a difference without the values that were tried."""
    return re.sub(
        r'(?<=value: )[{\[].*[}\]]|"(?:\\.|[^"\\])*"|-?\d+|true|false|managedFields\.\w+', "", line
    )


def options_like_ours() -> list[str]:
    """Flags that turn on in an older kube-apiserver what is on by default in 1.36."""
    usage = output_of([find_program("kube-apiserver"), "--help"])
    off = re.findall(r"(\w+)=true\|false \(\w+ - default=false", usage)
    gates = ",".join(f"{gate}=true" for gate in GATES if gate in off)
    return [
        "--allow-privileged",
        "--enable-admission-plugins=NodeRestriction",
        f"--feature-gates={gates}",
    ]


async def run(parts: dict[str, list[Request]], agreed: dict[str, Answers]) -> Counter[str]:
    async with (
        open_kubernetes(1, (), options_like_ours()) as kubernetes,
        open_apiserver(1) as k8slite,
    ):
        with closing(Server(kubernetes.api)) as theirs, closing(Server(k8slite.api)) as ours:
            counts: Counter[str] = Counter()
            for name, requests in parts.items():
                counts += compare(theirs, ours, name, requests, agreed.setdefault(name, {}))
            return counts


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.differential", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="kinds and stories (default: all)")
    parser.add_argument("--record", action="store_true", help="keep equal answers for the tests")
    arguments = parser.parse_args()
    parts = by_kind() | stories()
    if not parts.keys() >= {*arguments.names}:
        parser.error(f"choose from {', '.join(parts)}")
    agreed: dict[str, Answers] = {}
    try:
        counts = trio.run(run, {name: parts[name] for name in arguments.names or parts}, agreed)
    except BenchFailed as error:
        sys.exit(str(error))
    if arguments.record:
        save(load() | agreed)
    print(
        "{requests} requests: {answers} answers and {statuses} statuses are the same".format_map(
            counts
        )
    )
    return counts["answers"] != counts["requests"]


if __name__ == "__main__":
    sys.exit(main())
