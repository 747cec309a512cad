"""A minimal CSI storage driver whose volumes are directories on the host.

    python driver.py --directory DIR --data DIR

It needs grpcio and root. --directory is the kubelet's directory. In a pod, mount /var/lib/kubelet
as a hostPath with `mountPropagation: Bidirectional`. On the host, pass the node's directory.

Each volume is a directory under --data, which is created when the volume is first staged and then
kept. With `volumeMode: Block`, it is a file behind a loop device instead. There is no attach step,
so the CSIDriver in claim.yaml sets `attachRequired: false`.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
from concurrent import futures
from pathlib import Path
from typing import Any

import grpc

from k8slite.kubelet.driver_api import CSI, REGISTRATION, mount_points

DISK_BYTES = 16 << 20
STAGE_UNSTAGE_VOLUME, EXPAND_VOLUME = 1, 3


class Driver(grpc.GenericRpcHandler):
    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments

    def service(self, details: Any) -> Any:
        method = details.method.rpartition("/")[2]
        unary = {
            "GetInfo": self.get_info,
            "NotifyRegistrationStatus": self.notify,
            "NodeGetInfo": self.node_info,
            "NodeGetCapabilities": self.capabilities,
            "NodeStageVolume": self.stage,
            "NodeUnstageVolume": self.unstage,
            "NodeExpandVolume": self.expand,
            "NodePublishVolume": self.publish,
            "NodeUnpublishVolume": self.unpublish,
        }
        return grpc.unary_unary_rpc_method_handler(unary[method]) if method in unary else None

    def get_info(self, request: bytes, context: Any) -> bytes:
        info = REGISTRATION["PluginInfo"](
            type="CSIPlugin",
            name=self.arguments.name,
            endpoint=f"{self.arguments.directory}/plugins/{self.arguments.name}/csi.sock",
            supported_versions=["1.0.0"],
        )
        return bytes(info.SerializeToString())

    def notify(self, request: bytes, context: Any) -> bytes:
        status = REGISTRATION["RegistrationStatus"].FromString(request)
        print("registered" if status.plugin_registered else f"refused: {status.error}", flush=True)
        return b""

    def node_info(self, request: bytes, context: Any) -> bytes:
        info = CSI["NodeGetInfoResponse"](node_id=os.uname().nodename, max_volumes_per_node=10)
        return bytes(info.SerializeToString())

    def capabilities(self, request: bytes, context: Any) -> bytes:
        answer = CSI["NodeGetCapabilitiesResponse"]()
        for each in (STAGE_UNSTAGE_VOLUME, EXPAND_VOLUME):
            answer.capabilities.add().rpc.type = each
        return bytes(answer.SerializeToString())

    def stage(self, request: bytes, context: Any) -> bytes:
        asked = CSI["NodeStageVolumeRequest"].FromString(request)
        if asked.volume_capability.HasField("block"):
            print("stage", flush=True)
            return b""  # block devices are created when the volume is published
        directory = Path(self.arguments.data, asked.volume_id)
        directory.mkdir(parents=True, exist_ok=True)
        self.mount("stage", str(directory), asked.staging_target_path)
        return b""

    def publish(self, request: bytes, context: Any) -> bytes:
        asked = CSI["NodePublishVolumeRequest"].FromString(request)
        if asked.volume_capability.HasField("block"):
            self.publish_device(Path(self.arguments.data, f"{asked.volume_id}.disk"), asked)
            return b""
        source = asked.staging_target_path
        if not source:  # an ephemeral volume, which is never staged
            source = f"{self.arguments.data}/{asked.volume_id}"
            Path(source).mkdir(parents=True, exist_ok=True)
            prefix, told = "csi.storage.k8s.io", asked.volume_context
            tokens = json.loads(told.get(f"{prefix}/serviceAccount.tokens", "{}"))
            words = (told.get(f"{prefix}/pod.name", "somebody"), *tokens)
            Path(source, "owner").write_text(" ".join(words) + "\n")
        Path(asked.target_path).mkdir(parents=True, exist_ok=True)
        self.mount("publish", source, asked.target_path)
        return b""

    def publish_device(self, disk: Path, asked: Any) -> None:
        target = Path(asked.target_path)
        if is_mounted(asked.target_path):
            return
        disk.parent.mkdir(parents=True, exist_ok=True)
        with disk.open("ab") as file:
            file.truncate(DISK_BYTES)
        options = ["--read-only"] if asked.readonly else []
        command = ["losetup", "--find", "--show", *options, str(disk)]
        made = subprocess.run(command, check=True, capture_output=True, text=True)
        target.touch()
        self.mount("publish", made.stdout.strip(), str(target))

    def expand(self, request: bytes, context: Any) -> bytes:
        """Accept the new size. A directory has no size limit to raise."""
        asked = CSI["NodeExpandVolumeRequest"].FromString(request)
        print(f"expand:{asked.capacity_range.required_bytes}", flush=True)
        return b""

    def unstage(self, request: bytes, context: Any) -> bytes:
        asked = CSI["NodeUnstageVolumeRequest"].FromString(request)
        self.unmount("unstage", asked.staging_target_path)
        return b""

    def unpublish(self, request: bytes, context: Any) -> bytes:
        asked = CSI["NodeUnpublishVolumeRequest"].FromString(request)
        target = Path(asked.target_path)
        if target.is_block_device():
            subprocess.run(["losetup", "--detach", str(target)], check=True)
        self.unmount("unpublish", str(target))
        if target.is_file():
            target.unlink()
        return b""

    def mount(self, why: str, source: str, target: str) -> None:
        if not is_mounted(target):  # CSI calls must be idempotent
            print(why, flush=True)
            subprocess.run(["mount", "--bind", source, target], check=True)

    def unmount(self, why: str, target: str) -> None:
        print(why, flush=True)
        if is_mounted(target):
            subprocess.run(["umount", target], check=True)
        if os.path.isdir(target):
            os.rmdir(target)


def is_mounted(path: str) -> bool:
    return Path(path) in mount_points(Path("/proc/self/mountinfo").read_bytes())


def main() -> None:
    parser = argparse.ArgumentParser(
        description="A CSI driver whose volumes are directories of this machine."
    )
    parser.add_argument("--directory", default="/var/lib/kubelet")
    parser.add_argument("--data", default="/var/lib/kubelet/directories")
    parser.add_argument("--name", default="directories.example.com")
    arguments = parser.parse_args()
    own = Path(arguments.directory, "plugins", arguments.name)
    own.mkdir(parents=True, exist_ok=True)
    registry = Path(arguments.directory, "plugins_registry")
    sockets = (own / "csi.sock", registry / f"{arguments.name}-reg.sock")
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
