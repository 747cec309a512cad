"""Connects to a kubelet, a pod or another backend on behalf of a request."""

from __future__ import annotations

import ssl

import trio

from k8slite.api.status import ApiError
from k8slite.apiserver.outbound.connection import Backend, secured, unreachable
from k8slite.apiserver.outbound.endpoints import PodOnNode
from k8slite.apiserver.outbound.kubelets import address_of_kubelet, forward_to_pod
from k8slite.apiserver.request.call import Call
from k8slite.streaming.bytes import BROKEN
from raftkv.base.host import Address


def kubelet_address(call: Call, node: str) -> Address:
    """Return the address of a node's kubelet. Raises ApiError 404 or 500."""
    return address_of_kubelet(call.context.watch_cache, node)


async def open_kubelet(call: Call, address: Address) -> Backend:
    """Connect with the API server's own client certificate. Raises ApiError 500."""
    try:
        return await open_backend(call, address, call.context.config.kubelet_tls)
    except ApiError as error:
        reason = error.message.removeprefix("error trying to reach service: ")
        message = f"Internal error occurred: error dialing backend: {reason}"
        raise ApiError(500, "InternalError", message) from None


async def open_pod(
    call: Call, pod: PodOnNode, address: Address, tls: ssl.SSLContext | None
) -> Backend:
    """Connect to a pod through its node's kubelet. Raises ApiError 404, 500 or 503."""
    kubelet = await open_kubelet(call, kubelet_address(call, pod.node))
    try:
        # The laboratory asks so whether a pod leads, also while that pod is cut off.
        inside = call.request.header(b"k8slite-dial") == "inside"
        await forward_to_pod(kubelet, pod, address, inside=inside)
        return await secured(kubelet.detach(), address, tls)
    except BROKEN as error:
        await kubelet.aclose()
        raise unreachable(address, error) from None
    except BaseException:
        await kubelet.aclose()
        raise


CONNECT_SECONDS = 10.0


async def open_backend(call: Call, address: Address, tls: ssl.SSLContext | None) -> Backend:
    """Connect to a backend. Raises ApiError 503 with the reason if that fails."""
    stream: trio.abc.Stream | None = None
    try:
        with trio.fail_after(CONNECT_SECONDS):
            guard = call.context.config.egress_guard
            permitted = await guard(address) if guard else [address]
            stream = await call.context.host.net.open_stream(permitted[0])
            return await secured(stream, address, tls)
    except BaseException as error:
        if stream is not None:
            await trio.aclose_forcefully(stream)
        if isinstance(error, (*BROKEN, trio.TooSlowError)):
            raise unreachable(address, error) from None
        raise
