"""The assault on real nodes, where values reach files, programs, rules and name servers.

`unshare -n python -m tests.hostile.real [PATTERN]`, as root: the cluster belongs to an ordinary
user, and has no network on which to look for absurd images and hosts.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from urllib.parse import urlsplit

import trio
import yaml

from k8slite.client.client import ClientConfig, open_client
from raftkv.base.host import Address
from raftkv.base.linux.host import OsHost
from raftkv.base.tls import verifying_context
from tests.hostile.assault import BATCH, Case, assault, cases, furnish
from tests.k8slite.cluster.real import Cluster, cluster
from tests.ordinary import as_user, make_home
from tests.waiting import eventually

READ_BY_NODES = r"(Pod|Service|EndpointSlice|NetworkPolicy|Node|APIService)\.(?!metadata)"


def _config(made: Cluster) -> ClientConfig:
    pki = made.layout.pki
    tls = verifying_context(cafile=str(pki / "ca.crt"))
    tls.load_cert_chain(pki / "admin.crt", pki / "admin.key")
    server = yaml.safe_load(made.layout.kubeconfig.read_text())["clusters"][0]["cluster"]["server"]
    url = urlsplit(server)
    return ClientConfig(endpoints=(Address(url.hostname, url.port),), tls=tls)


def _restarts(made: Cluster) -> dict[str, int]:
    return {own: row["restarts"] for own, row in made.status()["components"].items()}


async def _attack(made: Cluster, chosen: Sequence[Case]) -> int:
    accepted = failures = 0
    async with open_client(_config(made), OsHost()) as api:
        await furnish(api)
        await trio.sleep(1)
        for first in range(0, len(chosen), BATCH):
            batch, before = chosen[first : first + BATCH], _restarts(made)
            accepted += await assault(api, batch, 5 if batch[0].kind.kind == "Pod" else 1)
            eventually(made.all_run)
            for own, _ in _restarts(made).items() - before.items():
                failures += 1
                why = made.row(own)["last_exit"]
                print(f"{batch[0].title} to {batch[-1].title}: {own} {why}", flush=True)
    for path in sorted(made.layout.pki.parent.rglob("*.log")):
        for found in re.findall(r"unforeseen in.*", path.read_text(errors="replace")):
            failures += 1
            print(f"{path.name}: {found}")
    print(f"{len(chosen)} objects, {accepted} accepted; {failures} failures")
    return int(failures > 0)


def main() -> int:
    pattern = "".join(sys.argv[1:]) or READ_BY_NODES
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    home = make_home()
    try:
        with cluster(home / "clusters", "hostile", as_user()) as made:
            made.must("up", "--detach", "--fast", "--control-planes", "1", "--nodes", "1")
            return trio.run(_attack, made, [c for c in cases() if re.match(pattern, c.title)])
    finally:
        shutil.rmtree(home)


if __name__ == "__main__":
    sys.exit(main())
