"""Installs static pods, configuration files and kubeconfigs on the nodes of control planes.

`up` saves the user's files in the cluster's directory, so that `scale` and `restore` can set up new
nodes after the originals have changed. A node gets them once, and keeps what is edited on it later.
"""

from __future__ import annotations

import base64
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from raftkv.base.atomic_files import write_file

if TYPE_CHECKING:
    from k8slite.kubelet.host.interface import NodeHost

FORMAT: Final = 1
SAVED: Final = "control-plane-files.json"
"""The name of the saved files, in the cluster's `data/config` and in a backup's `config`."""
MANIFESTS: Final = "/etc/kubernetes/manifests"
KUBECONFIGS: Final = ("/etc/kubernetes/admin.conf", "/etc/kubernetes/super-admin.conf")
BYTES_MAX: Final = 8 * 1024**2


class NodeFile(NamedTuple):
    data: bytes
    mode: int


def read_files(static_pods: str, directory: str) -> dict[str, NodeFile]:
    """Read --static-pods and --control-plane-files, by path on the node. Raises ValueError."""
    from k8slite.kubelet.node.static_pods import SUFFIXES

    files: dict[str, NodeFile] = {}
    room = BYTES_MAX
    for flag, source, target in (*_files_below(directory), *_manifests_in(static_pods)):
        if target in files:
            raise ValueError(f"{flag} {source}: another file would also become {target}")
        if not source.is_file():
            raise ValueError(f"{flag} {source}: there is no such regular file")
        room -= source.stat().st_size
        if room < 0:
            raise ValueError(f"{flag} {source}: the files exceed {BYTES_MAX >> 20} MiB in total")
        try:
            files[target] = NodeFile(source.read_bytes(), source.stat().st_mode & 0o755)
            if _is_manifest(target, SUFFIXES):
                _check_pod(files[target].data, source.name)
        except OSError as error:
            raise ValueError(f"{flag} {source}: {error.strerror}") from None
        except ValueError as error:
            raise ValueError(f"{flag} {source}: {error}") from None
    if not any(_is_manifest(target, SUFFIXES) for target in files):
        raise ValueError(
            "--control-plane-endpoint needs a program that takes the address, such as kube-vip or "
            "keepalived: name its manifest with --static-pods"
        )
    return files


def _is_manifest(target: str, suffixes: tuple[str, ...]) -> bool:
    return os.path.dirname(target) == MANIFESTS and target.endswith(suffixes)


def _files_below(directory: str) -> Iterator[tuple[str, Path, str]]:
    flag = "--control-plane-files"
    if not directory:
        return
    if not os.path.isdir(directory):
        raise ValueError(f"{flag} {directory}: must be a directory, with files like etc/NAME")
    for parent, _, names in os.walk(directory):
        for source in (Path(parent, name) for name in sorted(names)):
            yield flag, source, f"/{source.relative_to(directory)}"


def _manifests_in(static_pods: str) -> Iterator[tuple[str, Path, str]]:
    from k8slite.kubelet.node.static_pods import SUFFIXES

    for path in map(Path, filter(None, static_pods.split(","))):
        sources = [path]
        if path.is_dir():
            sources = sorted(file for file in path.glob("[!.]*") if file.suffix in SUFFIXES)
        for source in sources:
            name = source.name.lstrip(".") + ("" if source.suffix in SUFFIXES else ".yaml")
            yield "--static-pods", source, f"{MANIFESTS}/{name}"


def _check_pod(data: bytes, name: str) -> None:
    from k8slite.api.status import ApiError
    from k8slite.grammar.documents import BadFile, parse_documents
    from k8slite.kubelet.node.static_pods import read_pod
    from raftkv.base.text_files import decode_yaml

    try:
        documents = [document.data for document in parse_documents(decode_yaml(data), name)]
        kinds = [
            document.get("kind") if isinstance(document, dict) else "" for document in documents
        ]
        if kinds != ["Pod"]:
            raise ValueError(
                "must contain exactly one Pod, because only static pods can start before the "
                "endpoint works"
            )
        read_pod(data, name, "control-plane-1", 0.0)
    except (ApiError, BadFile) as error:
        raise ValueError(str(error)) from None
    except KeyError as error:
        raise ValueError(f"the Pod has no {error}") from None


def saved_path(layout: Layout) -> Path:
    return layout.data("config") / SAVED


def save_files(layout: Layout, spec: ClusterSpec) -> None:
    """Copy the user's files into a new cluster's directory. Raises OSError, ValueError."""
    files = {
        target: {"data": base64.b64encode(file.data).decode(), "mode": file.mode}
        for target, file in read_files(spec.static_pods, spec.control_plane_files).items()
    }
    saved_path(layout).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_file(saved_path(layout), json.dumps({"format": FORMAT, "files": files}).encode(), 0o600)


def parse_saved(text: bytes) -> dict[str, NodeFile]:
    """Read what `save_files` wrote. Raises ValueError."""
    try:
        saved = json.loads(text)
        if saved["format"] != FORMAT:
            raise ValueError(f"it has format {saved['format']}, and not {FORMAT}")
        return {
            target: NodeFile(base64.b64decode(file["data"]), file["mode"] & 0o755)
            for target, file in saved["files"].items()
        }
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise ValueError(f"{SAVED} cannot be read: {error}") from None


def install_files(layout: Layout, spec: ClusterSpec, number: int, host: NodeHost) -> None:
    """Set up the booted node of a control plane. Raises OSError, ValueError."""
    from k8slite.kubelet.host.files import disk_of, tree_of

    root = layout.node(spec.node_name(number))

    def install(target: str, file: NodeFile, *, replace: bool) -> None:
        path = Path(host.resolve(target))
        # The node's mounts, and some of its directories such as /dev, belong to the machine.
        is_machines = spec.on_machine(number, target) or not path.is_relative_to(tree_of(root))
        if is_machines or path.relative_to(tree_of(root)).parts[0] in ("dev", "proc", "sys"):
            return
        if replace or not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True)
            write_file(path, file.data, file.mode)

    for target in KUBECONFIGS:
        install(target, NodeFile(layout.kubeconfig.read_bytes(), 0o600), replace=True)
    finished = disk_of(root) / "control-plane-files-installed"
    if not finished.exists():
        for target, file in parse_saved(saved_path(layout).read_bytes()).items():
            install(target, file, replace=False)
        finished.touch()
