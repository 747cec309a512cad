"""A minimal device plugin that offers fake devices, optionally backed by a real device.

    python plugin.py --directory DIR --resource example.com/toy --count 4

It needs grpcio. In a pod, DIR is /var/lib/kubelet/device-plugins, mounted as a hostPath. On the
host, it is `device-plugins` in the node's directory.

A container that requests `example.com/toy: N` gets N device names in TOY_DEVICES. With
--device /dev/zero, it also gets that device as /dev/toy. Devices listed in the --broken file are
reported as unhealthy. The plugin registers again when the kubelet restarts.
"""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import Iterator
from concurrent import futures
from pathlib import Path
from typing import Any

import grpc

from k8slite.kubelet.driver_api import DEVICE_PLUGIN, DEVICE_PLUGIN_REGISTER, DEVICE_PLUGIN_VERSION

POLL_SECONDS = 0.5


class Plugin(grpc.GenericRpcHandler):
    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments
        self.resource = arguments.resource
        self.names = [f"toy-{number}" for number in range(arguments.count)]

    def service(self, details: Any) -> Any:
        method = details.method.rpartition("/")[2]
        if method == "ListAndWatch":
            return grpc.unary_stream_rpc_method_handler(self.list_and_watch)
        unary = {
            "GetDevicePluginOptions": lambda request, context: b"",
            "GetPreferredAllocation": self.prefer,
            "Allocate": self.allocate,
            "PreStartContainer": lambda request, context: b"",
        }
        return grpc.unary_unary_rpc_method_handler(unary[method]) if method in unary else None

    def list_and_watch(self, request: bytes, context: Any) -> Iterator[bytes]:
        told: bytes | None = None
        while context.is_active():
            answer = DEVICE_PLUGIN["ListAndWatchResponse"]()
            broken = self.broken()
            for name in self.names:
                answer.devices.add(ID=name, health="Unhealthy" if name in broken else "Healthy")
            if answer.SerializeToString() != told:
                told = answer.SerializeToString()
                yield told
            time.sleep(POLL_SECONDS)

    def broken(self) -> list[str]:
        try:
            return Path(self.arguments.broken).read_text().split() if self.arguments.broken else []
        except FileNotFoundError:
            return []

    def prefer(self, request: bytes, context: Any) -> bytes:
        """Prefer the last devices. A real plugin would prefer devices that are close together."""
        answer = DEVICE_PLUGIN["PreferredAllocationResponse"]()
        for each in (
            DEVICE_PLUGIN["PreferredAllocationRequest"].FromString(request).container_requests
        ):
            last = sorted(each.available_deviceIDs)[-each.allocation_size :]
            answer.container_responses.add(deviceIDs=last)
        return bytes(answer.SerializeToString())

    def allocate(self, request: bytes, context: Any) -> bytes:
        answer = DEVICE_PLUGIN["AllocateResponse"]()
        for each in DEVICE_PLUGIN["AllocateRequest"].FromString(request).container_requests:
            granted = answer.container_responses.add()
            granted.envs["TOY_DEVICES"] = ",".join(each.devicesIDs)
            if self.arguments.device:
                granted.devices.add(
                    host_path=self.arguments.device, container_path="/dev/toy", permissions="rw"
                )
        return bytes(answer.SerializeToString())


def register(directory: str, endpoint: str, resource: str, prefers: bool) -> None:
    request = DEVICE_PLUGIN["RegisterRequest"](
        version=DEVICE_PLUGIN_VERSION, endpoint=endpoint, resource_name=resource
    )
    request.options.get_preferred_allocation_available = prefers
    with grpc.insecure_channel(f"unix:{directory}/kubelet.sock") as channel:
        channel.unary_unary(DEVICE_PLUGIN_REGISTER)(request.SerializeToString(), timeout=10)


def main() -> None:
    parser = argparse.ArgumentParser(description="A device plugin with simulated devices.")
    parser.add_argument("--directory", default="/var/lib/kubelet/device-plugins")
    parser.add_argument("--resource", default="example.com/toy")
    parser.add_argument("--count", type=int, default=2)
    parser.add_argument("--device", default="", help="device file that every container gets")
    parser.add_argument("--broken", default="", help="file with the names of unhealthy devices")
    parser.add_argument("--last", action="store_true", help="prefer the last devices")
    arguments = parser.parse_args()
    endpoint = f"toy-{os.getpid()}.sock"
    server = grpc.server(futures.ThreadPoolExecutor(max_workers=8))
    server.add_generic_rpc_handlers((Plugin(arguments),))
    server.add_insecure_port(f"unix:{arguments.directory}/{endpoint}")
    server.start()
    kubelet, registered = Path(arguments.directory, "kubelet.sock"), -1
    while True:
        try:
            inode = kubelet.stat().st_ino
            if inode != registered:
                register(arguments.directory, endpoint, arguments.resource, arguments.last)
                registered = inode
                print("registered", flush=True)
        except (FileNotFoundError, grpc.RpcError):
            pass  # the kubelet is down, so try again later
        time.sleep(POLL_SECONDS)


if __name__ == "__main__":
    main()
