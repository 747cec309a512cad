"""Waits for the user's program to serve `--control-plane-endpoint`, and explains a failure."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import PODS, SERVICES
from k8slite.api.meta import Obj
from k8slite.client.client import open_client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.components.context import Context
from k8slite.cluster.settings.endpoint import API_PORT
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.pods import is_mirror
from raftkv.base.host import Address

ENDPOINT_SECONDS: Final = 45.0
"""After a restart, kube-vip first waits 15 seconds for the former holder's Lease to expire."""
REQUEST_SECONDS: Final = 3.0
RETRY_SECONDS: Final = 0.25
LOG_LINES: Final = 8
LOG_BYTES: Final = 4096


async def wait_for_endpoint(context: Context, endpoint: Address) -> None:
    """Return once the API answers at the endpoint. Raises OSError with the static pods' logs."""
    config = attrs.evolve(context.client("admin"), endpoints=(endpoint,), spare_endpoints=())
    with trio.move_on_after(ENDPOINT_SECONDS):
        while True:
            with trio.move_on_after(REQUEST_SECONDS), contextlib.suppress(*REQUEST_ERRORS):
                async with open_client(config, context.host) as client:
                    await client.get(SERVICES, "kubernetes", "default")
                return
            await trio.sleep(RETRY_SECONDS)
    problem = await _problem_of(context, endpoint)
    head = f"the endpoint {endpoint} does not serve the API after {ENDPOINT_SECONDS:g} s: {problem}"
    raise OSError("\n".join([head, *await _describe_static_pods(context)]))


async def _problem_of(context: Context, endpoint: Address) -> str:
    with trio.move_on_after(REQUEST_SECONDS):
        try:
            stream = await context.host.net.open_stream(endpoint)
        except ConnectionRefusedError:
            return (
                f"a node holds the address, but nothing listens on port {endpoint.port}. "
                f"The API servers listen on port {API_PORT}"
            )
        except OSError:
            pass
        else:
            await stream.aclose()
            servers = (
                str(Address(context.place.node_address(number), API_PORT))
                for number in context.spec.plane_nodes.values()
            )
            return f"its port is open, but does not lead to the API servers at {', '.join(servers)}"
    return f"no node has taken the address. A static pod must add {endpoint.host} to eth0"


async def _describe_static_pods(context: Context) -> list[str]:
    """Describe the first control plane's static pods. The others run the same manifests."""
    node = context.spec.node_name(min(context.spec.plane_nodes.values()))
    pods: list[Obj] = []
    with trio.move_on_after(REQUEST_SECONDS), contextlib.suppress(*REQUEST_ERRORS):
        async with open_client(context.client("admin"), context.host) as client:
            pods = (await client.list(PODS, fields=f"spec.nodeName={node}")).items
    lines = [line for pod in filter(is_mirror, pods) for line in _waiting_containers(pod)]
    for container in sorted(Paths(context.layout.node(node)).logs.glob("*/*")):
        logs = sorted(container.glob("*.log"), key=lambda path: (len(path.name), path.name))
        if not logs:
            continue
        pod = container.parent.name.split("_")[1]
        tail = logs[-1].read_bytes()[-LOG_BYTES:].decode(errors="replace").splitlines()
        lines.append(f"  log of {pod}, container {container.name}:{'' if tail else ' empty'}")
        # Each line of a CRI log starts with the time, the stream and a flag.
        lines += [f"    {line.split(' ', 3)[-1]}" for line in tail[-LOG_LINES:]]
    return lines


def _waiting_containers(pod: Obj) -> Iterator[str]:
    status = pod.get("status") or {}
    for field in ("initContainerStatuses", "containerStatuses"):
        for container in status.get(field) or ():
            if waiting := container.get("state", {}).get("waiting"):
                why = ": ".join(filter(None, (waiting.get("reason"), waiting.get("message"))))
                hint = " (to supply the image, use --load-image)" if "Image" in why else ""
                yield f"  {meta.name(pod)}, container {container['name']}: {why}{hint}"
