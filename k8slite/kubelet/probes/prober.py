"""Executes a single probe: HTTP, gRPC, TCP or a command in the container.

Messages are the kubelet's. `machine` decides what the result means.
"""

from __future__ import annotations

import trio

from k8slite.api.meta import Obj
from k8slite.kubelet.inputs.expansion import expand_words
from k8slite.kubelet.pods import named_port
from k8slite.kubelet.probes.http_get import USER_AGENT, NoAnswer, http_get
from k8slite.kubelet.probes.outcome import BODY_MAX, Outcome, not_run, os_words
from k8slite.kubelet.runtime.interface import Runtime, RuntimeFailure
from raftkv.base.host import Address, Host


async def probe(
    host: Host,
    runtime: Runtime,
    container: Obj,
    container_id: str,
    handler: Obj,
    *,
    pod_ip: str,
    timeout: float,
) -> Outcome:
    """Execute the probe once. Failures are returned, not raised."""
    if handler.get("exec"):
        return await _probe_exec(runtime, container, container_id, handler["exec"], timeout)
    if handler.get("httpGet"):
        action = handler["httpGet"]
        port = named_port(container, action["port"])
        if port is None:
            return not_run(f"couldn't find port: {action['port']}")
        return await _probe_http(host, action, action.get("host") or pod_ip, port, timeout)
    if handler.get("tcpSocket"):
        action = handler["tcpSocket"]
        port = named_port(container, action["port"])
        if port is None:
            return not_run(f"couldn't find port: {action['port']}")
        return await _probe_tcp(host, Address(action.get("host") or pod_ip, port), timeout)
    return await _probe_grpc(host, handler["grpc"], pod_ip, timeout)


async def _probe_exec(
    runtime: Runtime, container: Obj, container_id: str, action: Obj, seconds: float
) -> Outcome:
    """Run an exec probe. As upstream, `$(NAME)` expands only literal values from the spec."""
    written = {entry["name"]: entry.get("value", "") for entry in container.get("env") or ()}
    with trio.move_on_after(seconds):
        try:
            command = expand_words(action.get("command"), written)
            result = await runtime.exec_sync(container_id, command)
        except RuntimeFailure as failure:
            return not_run(str(failure))
        text = (result.stdout + result.stderr)[:BODY_MAX].decode(errors="replace")
        return Outcome(result.exit_code == 0, text)
    words = " ".join(action.get("command") or ())
    return Outcome(False, f'command timed out: "{words}" timed out after {seconds:g}s')


async def _probe_http(host: Host, action: Obj, ip: str, port: int, seconds: float) -> Outcome:
    """Run an HTTP probe. A redirect to another host counts as a success with a warning."""
    try:
        status, body = await http_get(host, action, ip, port, seconds)
    except NoAnswer as problem:
        return Outcome(False, str(problem))
    if 300 <= status < 400:
        text = f"Probe terminated redirects, Response body: {body.decode(errors='replace')}"
        return Outcome(True, "", text)
    if 200 <= status < 300:
        return Outcome(True, "")
    return Outcome(False, f"HTTP probe failed with statuscode: {status}")


async def _probe_tcp(host: Host, address: Address, seconds: float) -> Outcome:
    with trio.move_on_after(seconds):
        try:
            stream = await host.net.open_stream(address)
        except OSError as error:
            return Outcome(False, f"dial tcp {address}: connect: {os_words(error)}")
        await trio.aclose_forcefully(stream)
        return Outcome(True, "")
    return Outcome(False, f"dial tcp {address}: i/o timeout")


async def _probe_grpc(host: Host, action: Obj, pod_ip: str, seconds: float) -> Outcome:
    from k8slite.kubelet.probes.grpc_health import ask_health

    address = Address(pod_ip, action["port"])
    service = action.get("service") or ""
    return Outcome(*await ask_health(host.net, address, service, seconds, USER_AGENT))
