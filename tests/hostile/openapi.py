"""Runs schemathesis (`st` in the PATH) against each of our OpenAPI documents.

`unshare -n python -m tests.hostile.openapi [PATTERN]`, as root: without a network, generated
webhooks reach nobody. Each document gets a fresh server. Some refusals of Kubernetes have the
status 500, so a failure is an exception in a handler, or the end of the server.
"""

from __future__ import annotations

import re
import subprocess
import sys
import tempfile

import orjson
import trio

from k8slite.bench.servers import open_apiserver

SECONDS = 20
EXCEPTION = re.compile(r"Internal error occurred: \w+Error\(.{0,200}")


async def _fuzz(document: str) -> bool:
    """Returns whether the server has withstood it."""
    async with open_apiserver(1) as cluster:
        target = cluster.api.target
        url = f"https://{target.host}:{target.port}"
        command = [
            "st",
            "run",
            f"{url}/openapi/v3/{document}",
            "--url",
            url,
            "--tls-verify",
            target.ca,
            "--header",
            f"Authorization: Bearer {target.token}",
            "--checks",
            "not_a_server_error",
            "--phases",
            "fuzzing",
            "--max-time",
            str(SECONDS),
            "--no-shrink",
            "--no-color",
            "--continue-on-failure",
            "--suppress-health-check",
            "all",
            "--request-timeout",
            "1",
            "--exclude-path-regex",
            "/watch/",
        ]
        with tempfile.TemporaryDirectory() as place:
            done = await trio.run_process(command, capture_stdout=True, check=False, cwd=place)
        cluster.api.fetch("GET", "/livez")
    output = done.stdout.decode(errors="replace")
    tried, failures = re.search(r"\d+ generated", output), sorted({*EXCEPTION.findall(output)})
    print(f"{document}: {tried[0] if tried else output}", *failures, sep="\n  ", flush=True)
    return tried is not None and not failures


async def _fuzz_all(pattern: str) -> int:
    async with open_apiserver(1) as cluster:
        documents = orjson.loads(cluster.api.fetch("GET", "/openapi/v3"))["paths"]
    return int(not all([await _fuzz(each) for each in documents if re.search(pattern, each)]))


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    sys.exit(trio.run(_fuzz_all, "".join(sys.argv[1:]) or r"/v\d"))
