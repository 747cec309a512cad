"""Defines a cluster's directory layout, and finds existing clusters.

Every cluster has one directory, and creates files only there. By default that is HOME/NAME, where
HOME is `$K8SLITE_HOME` or `~/.local/share/k8slite`. With `up --dir DIR`, HOME/NAME is a link to
DIR, so that other commands find the cluster by its name.

A marker file identifies the directory of a cluster. Nothing is ever deleted in a directory without
one.

`cluster.json` has the format version of the whole directory:

1. has no `format` field. The store's members have the ids 1 to N.
2. `members.json` has the ids of the store's members (see `members.py`).
3. The numbers of nodes may have gaps.
4. The numbers of control planes may have gaps.
5. Nodes may be isolated. An older k8slite would let their pods write to the machine.
6. A cluster that is not fast is realistic, whatever its store.

An older directory is upgraded when the cluster starts. A newer one is refused.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec, check_name
from k8slite.cluster.state import lock, own_names
from k8slite.cluster.state.stored_text import as_utf_8
from raftkv.base.atomic_files import write_file
from raftkv.base.linux.deleting import delete_tree
from raftkv.base.linux.mounts import require_unmounted
from raftkv.base.own_files import head_of

FORMAT: Final = 6
UTF_8_FORMAT: Final = 6
CONFIG: Final = "cluster.json"
CONFIG_BEGINNING: Final = rb'\{\s*("format": \d+,\s*)?"spec": \{\s*"name":'
MARKER: Final = ".k8slite"
NODE_SIGNS: Final = ("agents", "var-log", "plugins_registry", "disk/root")
"""Directories by which a node's directory is recognized."""
NEW_DIRECTORY: Final = "choose a new directory for --dir"
NETWORK_DIGITS: Final = 4
MARK: Final = "K8SLITE_CLUSTER"
"""An environment variable of all processes of a cluster, with its directory. `cleanup` uses it to
find them.
"""


class NoSuchCluster(Exception):
    """The cluster does not exist or cannot be read; the message is for the user."""


class NewerFormat(NoSuchCluster):
    """A later version of k8slite wrote the cluster's directory."""


@attrs.frozen
class Layout:
    """The paths of one cluster. Nothing is created."""

    root: Path

    @property
    def config(self) -> Path:
        """The JSON file with the cluster's spec and place. It lasts as long as the cluster."""
        return self.root / CONFIG

    @property
    def members(self) -> Path:
        """The ids of the store's members: see `members.py`."""
        return self.root / "members.json"

    @property
    def marker(self) -> Path:
        """Identifies the owner of the directory. It is created first and deleted last."""
        return self.root / MARKER

    @property
    def kubeconfig(self) -> Path:
        return self.root / "kubeconfig"

    @property
    def lock(self) -> Path:
        """The lock file that the supervisor holds while it runs. See `lock.py`."""
        return self.root / "run" / "supervisor.lock"

    @property
    def operation_lock(self) -> Path:
        """The lock file held by a command that scales, restarts or repairs the cluster."""
        return self.root / "run" / "operation.lock"

    @property
    def stopping(self) -> Path:
        """The marker file of a supervisor that has begun to stop. The next start removes it."""
        return self.root / "run" / "stopping"

    @property
    def restoring(self) -> Path:
        """The marker file of an unfinished restore. See `backup/restoring.py`."""
        return self.root / "run" / "restoring"

    def config_in_use(self, component: str) -> Path:
        """The configuration files that a component was started with: see `config_files.py`."""
        return self.root / "run" / f"{component}.config"

    @property
    def socket(self) -> Path:
        return self.root / "run" / "control.sock"

    @property
    def local_webhooks(self) -> Path:
        """The directory with a file for each process of a test that serves webhooks."""
        return self.root / "run" / "webhooks"

    @property
    def pki(self) -> Path:
        return self.root / "pki"

    @property
    def images(self) -> Path:
        return self.root / "images"

    @property
    def logs(self) -> Path:
        return self.root / "logs"

    def log(self, component: str) -> Path:
        return self.logs / f"{component}.log"

    def data(self, component: str) -> Path:
        return self.root / "data" / component

    @property
    def machines(self) -> Path:
        """The machines of the local cloud: see `nodes/machines.py`."""
        return self.root / "data" / "cloud.json"

    @property
    def nodes(self) -> Path:
        return self.root / "nodes"

    @property
    def volumes(self) -> Path:
        """The parent directory of all volumes in the `standard` storage class."""
        return self.root / "volumes"

    def node(self, node: str) -> Path:
        """The root directory of a node's kubelet."""
        return self.nodes / node

    def network(self, cluster: str) -> str:
        """Return the name used for the cluster's network namespaces and interfaces.

        It includes a hash of the path, since clusters in different homes may share a name.
        """
        digest = hashlib.sha256(str(self.root).encode()).hexdigest()
        return f"{cluster}-{digest[:NETWORK_DIGITS]}"

    def exists(self) -> bool:
        return self.config.is_file()

    def is_ours(self) -> bool:
        """Whether the contents of the directory may be deleted. Our file names prove nothing."""
        if self.marker.is_file() and os.listdir(self.root) == [MARKER]:
            return True  # It may be empty, if its writer was killed.
        has_marker = re.fullmatch(rb"[-a-z0-9]+\n", head_of(self.marker))
        return bool(has_marker or re.match(CONFIG_BEGINNING, head_of(self.config)))

    def is_running(self) -> bool:
        """Whether a supervisor runs, or an `up` that is about to start one."""
        return lock.is_held(self.lock)

    def is_stopping(self) -> bool:
        return self.is_running() and self.stopping.exists()

    def owner(self) -> str:
        """The name of the cluster that owns the directory; "" if unknown."""
        try:
            return self.marker.read_text().strip()
        except (FileNotFoundError, NotADirectoryError):
            return ""

    def check_claim(self, cluster: str) -> None:
        """Raise InvalidSpec if the path is in use by anything other than this cluster."""
        owner = self.owner()
        if owner and owner != cluster:
            raise InvalidSpec(f"{self.root} is the directory of cluster {owner!r}")
        if not self.is_ours() and self.root.is_dir() and os.listdir(self.root):
            raise InvalidSpec(f"{self.root} is not empty: {NEW_DIRECTORY}")
        if self.root.exists() and not self.root.is_dir():
            raise InvalidSpec(f"{self.root} is not a directory")

    def claim(self, cluster: str) -> None:
        """Make the cluster the owner of the directory. Raises InvalidSpec, OSError."""
        self.check_claim(cluster)
        self.root.mkdir(mode=0o700, parents=True, exist_ok=True)
        if not self.exists():
            self.marker.write_text(f"{cluster}\n")
        for name in own_names.DIRECTORIES:
            (self.root / name).mkdir(mode=0o700, exist_ok=True)

    def read(self) -> tuple[ClusterSpec, Place]:
        """Read the cluster's spec and place. Raises NoSuchCluster if missing or unreadable."""
        try:
            stored: dict[str, Any] = json.loads(self.config.read_bytes())
            self._check_format(stored.get("format", 1))
            return ClusterSpec.from_json(stored["spec"]), Place.from_json(stored["place"])
        except FileNotFoundError:
            raise NoSuchCluster(f"there is no cluster in {self.root}") from None
        except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
            if not self.is_ours():
                raise NoSuchCluster(f"{self.config} is not from k8slite: {NEW_DIRECTORY}") from None
            raise NoSuchCluster(
                f"{self.config} cannot be read ({error}): put the file back, or delete the cluster "
                f"with its data: k8slite down --name {self.owner() or self.root.name}"
            ) from error

    def _check_format(self, found: object) -> None:
        if type(found) is not int or found < 1:
            raise ValueError(f"format {found!r} is not a version number")
        if found > FORMAT:
            raise NewerFormat(
                f"the cluster in {self.root} has format {found}, and this k8slite reads formats up "
                f"to {FORMAT}: use the newer k8slite that wrote it"
            )

    def write(self, spec: ClusterSpec, place: Place) -> None:
        """Save atomically and durably. Raises OSError."""
        self._convert_config_files()
        stored = {"format": FORMAT, "spec": spec.to_json(), "place": place.to_json()}
        text = json.dumps(stored, indent=1) + "\n"
        write_file(self.config, text.encode(), 0o600)

    def _convert_config_files(self) -> None:
        """Convert the files that 1.9 or earlier restored to UTF-8, which components require."""
        directory = self.data("config")
        if not (directory.is_dir() and self.config.exists()):
            return
        if json.loads(self.config.read_bytes()).get("format", 1) < UTF_8_FORMAT:
            for path in directory.glob("[0-9]*-*"):
                write_file(path, as_utf_8(path.read_bytes()), 0o600)

    def own_entries(self, directory: Path) -> list[Path]:
        """List what k8slite has created in one of the cluster's subdirectories."""
        try:
            names = sorted(os.listdir(directory))
        except (FileNotFoundError, NotADirectoryError):
            return []
        own = {name for name in names if own_names.is_own(directory.name, name)}
        if directory == self.nodes:
            own.update(filter(self._is_named_node, names))
        return [directory / name for name in names if name in own]

    def _is_named_node(self, name: str) -> bool:
        """Recognize a node's directory, even if `cluster.json` is lost or no longer names it."""
        if self.node(name).is_symlink():
            return False
        if any(os.path.isdir(self.node(name) / sign) for sign in NODE_SIGNS):
            return True
        with contextlib.suppress(NoSuchCluster):
            return name in self.read()[0].named_nodes()
        return False

    def clear(self, directory: Path) -> None:
        """Delete our entries in one of the cluster's subdirectories. Raises OSError."""
        for path in self.own_entries(directory):
            delete_tree(path)

    def delete(self, *, keep_logs: bool = False) -> None:
        """Delete our files, and the directory if it is then empty. Repeatable after an OSError."""
        assert self.is_ours(), f"{self.root} is not ours to delete"
        directories = [self.root / name for name in own_names.DIRECTORIES]
        require_unmounted(*directories)
        for directory in directories:
            if not (keep_logs and directory == self.logs):
                self.clear(directory)
                with contextlib.suppress(OSError):  # it has the user's files, or is a link
                    directory.rmdir()
        self.kubeconfig.unlink(missing_ok=True)
        self.members.unlink(missing_ok=True)
        for file in (self.config, self.kubeconfig, self.members):
            # A process that was killed in `write_file` has left its temporary file.
            for unfinished in self.root.glob(f".{file.name}.[0-9]*"):
                if unfinished.name.removeprefix(f".{file.name}.").isdigit():
                    unfinished.unlink(missing_ok=True)
        if keep_logs:
            self.config.unlink(missing_ok=True)
            return
        self.config.unlink(missing_ok=True)
        self.marker.unlink(missing_ok=True)
        with contextlib.suppress(OSError):  # not empty, or a mount point
            self.root.rmdir()


# --- clusters by name ----------------------------------------------------------------------------


def home() -> Path:
    """The directory with all clusters by name. Raises InvalidSpec for users without a home."""
    given = os.environ.get("K8SLITE_HOME")
    if given:
        return Path(given).resolve()
    data = os.environ.get("XDG_DATA_HOME")
    if data:
        return Path(data).resolve() / "k8slite"
    try:
        return Path.home().resolve() / ".local" / "share" / "k8slite"
    except RuntimeError:
        raise InvalidSpec(
            "you have no home directory: set K8SLITE_HOME to a directory for clusters"
        ) from None


def find(name: str) -> Layout:
    """The layout of a cluster by name, whether it exists or not. Raises InvalidSpec."""
    check_name(name)  # it becomes part of a path
    return Layout((home() / name).resolve())


def known() -> list[tuple[str, Layout]]:
    """All existing clusters by name, running or not."""
    try:
        names = sorted(os.listdir(home()))
    except FileNotFoundError:
        return []
    found = []
    for name in names:
        try:
            layout = find(name)
        except InvalidSpec:
            continue
        if layout.exists():
            found.append((name, layout))
    return found


def locate(name: str, directory: Path | None) -> Layout:
    """Choose the layout for `up`, by default under the k8slite home. Raises InvalidSpec."""
    link = home() / name
    layout = find(name)
    if directory is None:
        if link.is_symlink() and not layout.exists() and not layout.is_ours():
            raise InvalidSpec(
                f"the directory of cluster {name!r}, {layout.root}, is missing: mount it again, or "
                f"remove the cluster from the list: k8slite down --name {name}"
            )
        return layout
    directory = directory.resolve()
    if layout.root != directory and (layout.exists() or (link.exists() and not link.is_symlink())):
        raise InvalidSpec(
            f"cluster {name!r} is in {layout.root}, not in {directory}: leave --dir out, or delete "
            f"it first: k8slite down --name {name}"
        )
    return Layout(directory)


def register(name: str, layout: Layout) -> None:
    """Make the cluster findable by its name. Raises OSError."""
    link = home() / name
    if link == layout.root or link.resolve() == layout.root:
        return
    home().mkdir(mode=0o700, parents=True, exist_ok=True)
    link.unlink(missing_ok=True)
    link.symlink_to(layout.root)


def unregister(name: str) -> None:
    """Remove the link with this name."""
    link = home() / name
    if link.is_symlink():
        link.unlink()
    with contextlib.suppress(OSError):  # there are other clusters
        home().rmdir()
