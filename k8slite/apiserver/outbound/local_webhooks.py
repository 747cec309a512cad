"""Webhooks that a process of this machine serves instead of a Service's pods.

Whoever runs such a process, usually a test, writes a file into a directory of the cluster:

    {"ports": {"system/webhook-service:443": 9443}, "proxy": 40123}

`ports` has the port of the process for each port of a Service. With a `proxy`, the process has a
network of its own, whose loopback addresses are reached by CONNECT to that port. Of several files,
the one that was modified last wins.

The certificate of such a process is not verified: its caBundle is filled in by programs such as
cert-manager, which do not run here. Only the cluster's owner can write to the directory.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Final

import orjson

from k8slite.api.meta import Obj
from k8slite.apiserver.outbound.backends import Place, place_of_service, place_of_webhook
from k8slite.apiserver.outbound.endpoints import Endpoint
from k8slite.client.proxy import Proxy
from raftkv.base.host import Address

LOOPBACK: Final = "127.0.0.1"


def local_place(directory: str, config: Obj, ca: str) -> Place | None:
    """Return the location of the local process that serves a webhook, if there is one."""
    for process in _processes(directory) if directory else ():
        proxy = Proxy(Address(LOOPBACK, process["proxy"])) if process["proxy"] else None
        if service := config.get("service"):
            key = f"{service['namespace']}/{service['name']}:{service.get('port') or 443}"
            if port := process["ports"].get(key):
                place = place_of_service(service, "", Endpoint(Address(LOOPBACK, port)))
                return place._replace(insecure=True, proxy=proxy, is_local=True)
        elif proxy is not None:
            place = place_of_webhook(config["url"], ca)
            if place.address.host in (LOOPBACK, "localhost", "::1"):
                return place._replace(proxy=proxy, is_local=True)
    return None


def _processes(directory: str) -> list[Obj]:
    found: list[tuple[int, Obj]] = []
    with contextlib.suppress(FileNotFoundError):
        for name in os.listdir(directory):
            path = Path(directory, name)
            with contextlib.suppress(OSError, ValueError):  # it is being written or deleted
                found.append((path.stat().st_mtime_ns, orjson.loads(path.read_bytes())))
    return [process for _, process in sorted(found, key=lambda each: -each[0])]
