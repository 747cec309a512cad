"""The backup manifest: the archive's first entry, which describes the source cluster (pure)."""

from __future__ import annotations

import ipaddress
import json
from typing import Any, Final, TypeVar

import attrs

from k8slite.cluster.backup.archive import MANIFEST, BadBackup
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec

FORMAT: Final = 7
"""The version of the archive and of everything in it. Format 1 has no sparse files. Since format 4,
the numbers of control planes may have gaps. Since format 5, the store may be a snapshot of etcd.
Since format 6, nodes may be isolated. Since format 7, a cluster that is not fast is realistic, and
there may be volumes on the disks of nodes.
"""
REVISION_MAX: Final = 2**62

T = TypeVar("T")


@attrs.frozen(kw_only=True)
class Manifest:
    """Describes the cluster of a backup. File options in `spec` hold names below `config/`."""

    version: str
    """The version of k8slite that wrote the backup."""
    created: str
    directory: str
    spec: ClusterSpec
    place: Place
    revision: int
    deleted_machines: list[str] = attrs.field(factory=list)
    volumes: bool = False
    images: bool = False

    def to_bytes(self) -> bytes:
        stored = {"format": FORMAT, **attrs.asdict(self), "spec": self.spec.shown.to_json()}
        return json.dumps(stored, indent=1).encode() + b"\n"

    @classmethod
    def from_bytes(cls, data: bytes) -> Manifest:
        """Parse and check the manifest of a backup. Raises BadBackup."""
        try:
            stored = json.loads(data)
            if stored["format"] > FORMAT:
                raise BadBackup(
                    f"it has format {stored['format']}, and this k8slite reads formats up to "
                    f"{FORMAT}: use the newer k8slite that wrote it"
                )
            # This checks the types of the fields that are no lists.
            lists = dict.fromkeys(("node_settings", "plane_settings", "vacant"), ())
            _build(ClusterSpec, stored["spec"] | lists)
            spec = ClusterSpec.from_json(stored["spec"])
            place = _build(Place, stored["place"])
            manifest = _build(cls, {**stored, "spec": spec, "place": place})
            manifest._check()
        except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
            raise BadBackup(f"its {MANIFEST} is invalid: {error}") from error
        return manifest

    def _check(self) -> None:
        """Check the values of the fields. Raises ValueError, LookupError."""
        if not 0 < self.revision < REVISION_MAX:
            raise ValueError(f"revision {self.revision} is out of range")
        if not all(isinstance(name, str) for name in self.deleted_machines):
            raise ValueError("deleted_machines must be names")
        if not self.directory.startswith("/"):
            raise ValueError("directory must be an absolute path")
        for text in (*self.place.service_cidr.split(","), self.place.balancer_pool):
            ipaddress.ip_network(text)
        self.place.node_address(1)


def _build(kind: type[T], stored: dict[str, Any]) -> T:
    """Build an attrs class, ignoring unknown fields. Raises TypeError for a mistyped field."""
    given = {}
    for field in attrs.fields(kind):  # type: ignore[arg-type]  # T cannot be bound to attrs classes
        if field.init and field.name in stored:
            value = given[field.name] = stored[field.name]
            found = "None" if value is None else type(value).__name__
            if found not in [each.partition("[")[0] for each in field.type.split(" | ")]:
                raise TypeError(f"{field.name} must be {field.type}")
    return kind(**given)
