"""A minimal Dynamic Resource Allocation (DRA) driver that offers fake devices.

    python driver.py --directory DIR --cdi DIR

It needs grpcio. --directory is the kubelet's directory. In a pod, mount /var/lib/kubelet as a
hostPath. On the host, pass the node's directory.

The driver prepares each claim by writing a CDI file, which gives containers the claim's name in
TOY_CLAIM. With --device /dev/zero, they also get that device as /dev/toy. The devices are healthy
unless the --broken file exists. The ResourceSlice in claim.yaml lists them.
"""

from __future__ import annotations

import argparse
import json
import signal
import time
from collections.abc import Iterator
from concurrent import futures
from pathlib import Path
from typing import Any

import grpc

from k8slite.kubelet.driver_api import DRA, REGISTRATION

HEALTHY, UNHEALTHY = 1, 2
HEALTH_SECONDS = 0.5


class Driver(grpc.GenericRpcHandler):
    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments
        self.cdi = Path(arguments.cdi)

    def service(self, details: Any) -> Any:
        method = details.method.rpartition("/")[2]
        unary = {
            "GetInfo": self.get_info,
            "NotifyRegistrationStatus": self.notify,
            "NodePrepareResources": self.prepare,
            "NodeUnprepareResources": self.unprepare,
        }
        if method == "NodeWatchResources":
            return grpc.unary_stream_rpc_method_handler(self.health)
        return grpc.unary_unary_rpc_method_handler(unary[method]) if method in unary else None

    def get_info(self, request: bytes, context: Any) -> bytes:
        info = REGISTRATION["PluginInfo"](
            type="DRAPlugin",
            name=self.arguments.name,
            endpoint=f"{self.arguments.directory}/plugins/{self.arguments.name}/dra.sock",
            supported_versions=["v1.DRAPlugin", "v1alpha1.DRAResourceHealth"],
        )
        return bytes(info.SerializeToString())

    def notify(self, request: bytes, context: Any) -> bytes:
        status = REGISTRATION["RegistrationStatus"].FromString(request)
        print("registered" if status.plugin_registered else f"refused: {status.error}", flush=True)
        return b""

    def health(self, request: bytes, context: Any) -> Iterator[bytes]:
        """Report the health of all devices repeatedly, because old reports expire."""
        while context.is_active():
            answer = DRA["DeviceHealths"]()
            is_broken = self.arguments.broken and Path(self.arguments.broken).exists()
            each = answer.devices.add(health=UNHEALTHY if is_broken else HEALTHY)
            each.device.pool_name, each.device.device_name = "toys", "toy-0"
            yield bytes(answer.SerializeToString())
            time.sleep(HEALTH_SECONDS)

    def prepare(self, request: bytes, context: Any) -> bytes:
        answer = DRA["PreparedClaims"]()
        for claim in DRA["Claims"].FromString(request).claims:
            print("prepare", claim.name, flush=True)
            node = {"path": "/dev/toy", "hostPath": self.arguments.device, "permissions": "rw"}
            edits = {
                "env": [f"TOY_CLAIM={claim.name}"],
                "deviceNodes": [node] if self.arguments.device else [],
            }
            spec = {
                "cdiVersion": "0.6.0",
                "kind": f"{self.arguments.name}/claim",
                "devices": [{"name": claim.uid, "containerEdits": edits}],
            }
            self.cdi.mkdir(parents=True, exist_ok=True)
            self.file(claim.uid).write_text(json.dumps(spec))
            entry = answer.claims.add(key=claim.uid)
            entry.value.devices.add(
                pool_name="toys",
                device_name="toy-0",
                cdi_device_ids=[f"{self.arguments.name}/claim={claim.uid}"],
            )
        return bytes(answer.SerializeToString())

    def unprepare(self, request: bytes, context: Any) -> bytes:
        answer = DRA["UnpreparedClaims"]()
        for claim in DRA["Claims"].FromString(request).claims:
            print("unprepare", claim.name, flush=True)
            self.file(claim.uid).unlink(missing_ok=True)
            answer.claims.add(key=claim.uid).value.SetInParent()
        return bytes(answer.SerializeToString())

    def file(self, uid: str) -> Path:
        return self.cdi / f"{self.arguments.name}-{uid}.json"


def main() -> None:
    parser = argparse.ArgumentParser(description="A DRA driver with simulated devices.")
    parser.add_argument("--directory", default="/var/lib/kubelet")
    parser.add_argument("--cdi", default="/var/run/cdi")
    parser.add_argument("--name", default="toys.example.com")
    parser.add_argument("--device", default="", help="device file that every container gets")
    parser.add_argument(
        "--broken", default="", help="while this file exists, devices are unhealthy"
    )
    arguments = parser.parse_args()
    own = Path(arguments.directory, "plugins", arguments.name)
    own.mkdir(parents=True, exist_ok=True)
    sockets = (own / "dra.sock", Path(arguments.directory, "plugins_registry", "toys-reg.sock"))
    server = grpc.server(futures.ThreadPoolExecutor(max_workers=8))
    server.add_generic_rpc_handlers((Driver(arguments),))
    for socket in sockets:
        socket.unlink(missing_ok=True)
        server.add_insecure_port(f"unix:{socket}")
    server.start()
    signal.signal(signal.SIGTERM, lambda *_: server.stop(0))
    server.wait_for_termination()
    for socket in sockets:
        socket.unlink(missing_ok=True)


if __name__ == "__main__":
    main()
