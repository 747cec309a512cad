"""The contents of a pod's volumes. Pure: objects and tokens are arguments.

A volume becomes a host path (`hostPath` and local persistent volumes), an empty directory, files
with content and mode, an image's root, or a CSI volume. `volume_files` writes them to disk.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import PurePosixPath

import attrs

from k8slite.api.meta import Obj
from k8slite.api.values.quantity import value
from k8slite.kubelet.inputs.allowance import Allowance
from k8slite.kubelet.inputs.environment import Sources, data_of
from k8slite.kubelet.inputs.fields import NodeFacts, field_value, resource_value
from k8slite.kubelet.pods import all_containers, containers, init_containers
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.kubelet.volumes.csi_source import Source, inline_source

DEFAULT_MODE = 0o644


@attrs.frozen
class Files:
    """The files of a volume, as relative paths with content and mode.

    `owners` gives the UIDs of files not owned by root. If `secret` is true, the files are kept on a
    tmpfs where possible.
    """

    entries: Mapping[str, tuple[bytes, int]]
    owners: Mapping[str, int] = attrs.field(factory=dict)
    secret: bool = False


@attrs.frozen
class EmptyDirectory:
    """An emptyDir volume. With `memory`, it is a tmpfs of `size_bytes` (0 means no limit)."""

    memory: bool = False
    size_bytes: int = 0


@attrs.frozen
class DeviceMount:
    """The type and mount options for a block device."""

    type: str
    options: tuple[str, ...] = ()


@attrs.frozen
class HostPath:
    """A path on the host; `type` as in HostPathVolumeSource.

    `claim` is the claim's name if it is a `local` volume, whose files get the fsGroup of the first
    pod that uses it.
    """

    path: str
    type: str = ""
    claim: str = ""
    attached_to: str | None = None
    """The only node that may use it now ("" for none), or None if all nodes may."""
    unique_name: str = ""
    """Its name in the node's `volumesInUse`, if only one node may use it."""
    read_only: bool = False
    device_mount: DeviceMount | None = None
    """Set for a `local` volume, whose path may be a block device instead of a directory."""


@attrs.frozen
class BlockDevice:
    """A block device of the host, for a volume with `volumeMode: Block`."""

    path: str
    read_only: bool = False


@attrs.frozen
class ImageRoot:
    """The root file system of an image, read-only."""

    reference: str
    pull_policy: str


@attrs.frozen
class TokenRequest:
    """A request for a service account token."""

    audience: str
    expiration_seconds: int


Content = Files | EmptyDirectory | HostPath | BlockDevice | ImageRoot | Source
Claimed = HostPath | BlockDevice | Source
"""What backs a claim: a host path, a block device, or a CSI volume."""


def claim_name(pod: Obj, volume: Obj) -> str:
    """Return the name of the volume's claim, also of a generic ephemeral volume, or "" for other
    volumes.
    """
    if volume.get("ephemeral"):
        return f"{pod['metadata']['name']}-{volume['name']}"
    name: str = (volume.get("persistentVolumeClaim") or {}).get("claimName") or ""
    return name


def is_read_only_claim(volume: Obj) -> bool:
    return bool((volume.get("persistentVolumeClaim") or {}).get("readOnly"))


def is_read_only(volume: Obj, content: Content) -> bool:
    """Whether containers may only read a volume, whatever their mounts and its driver say."""
    if isinstance(content, Files | ImageRoot) or is_read_only_claim(volume):
        return True
    return not isinstance(content, EmptyDirectory) and content.read_only


def object_references(volume: Obj) -> list[tuple[str, str]]:
    """Return the (kind, name) of ConfigMaps and Secrets the volume is made from."""
    found = []
    if volume.get("configMap"):
        found.append(("configMap", volume["configMap"]["name"]))
    if volume.get("secret"):
        found.append(("secret", volume["secret"]["secretName"]))
    for source in (volume.get("projected") or {}).get("sources") or ():
        for kind in ("configMap", "secret"):
            if source.get(kind):
                found.append((kind, source[kind]["name"]))
    return found


def is_made_of_files(volume: Obj) -> bool:
    """Whether the kubelet writes the volume's files, and keeps them up to date."""
    return any(volume.get(kind) for kind in ("configMap", "secret", "downwardAPI", "projected"))


def token_requests(volume: Obj) -> list[TokenRequest]:
    return [
        _token_request(source["serviceAccountToken"])
        for source in (volume.get("projected") or {}).get("sources") or ()
        if source.get("serviceAccountToken")
    ]


def _token_request(source: Obj) -> TokenRequest:
    return TokenRequest(source.get("audience") or "", source.get("expirationSeconds") or 3600)


def content_of(
    pod: Obj,
    volume: Obj,
    *,
    sources: Sources,
    tokens: Mapping[TokenRequest, str],
    claims: Mapping[str, Claimed],
    node: NodeFacts,
    pod_ip: str,
    allowance: Allowance,
) -> Content:
    """Return the volume's content. `claims` is what backs each bound claim.

    Raises ConfigFailure with the kubelet's message if something is missing or not supported.
    """
    if "emptyDir" in volume:
        return _empty_directory(pod, volume["emptyDir"] or {}, node)
    if volume.get("hostPath"):
        return HostPath(volume["hostPath"]["path"], volume["hostPath"].get("type") or "")
    if volume.get("image"):
        source = volume["image"]
        policy = source.get("pullPolicy") or "IfNotPresent"
        return ImageRoot(source.get("reference") or "", policy)
    name = claim_name(pod, volume)
    if name:
        if name not in claims:
            raise ConfigFailure(f'persistentvolumeclaim "{name}" is not bound to a local volume')
        claimed = claims[name]
        if is_read_only_claim(volume) and not isinstance(claimed, Source):
            return attrs.evolve(claimed, read_only=True)
        return claimed  # a driver publishes its volume once for the whole pod
    if volume.get("gitRepo"):
        raise ConfigFailure("git-repo volume plugin has been disabled")
    if volume.get("csi"):
        return inline_source(pod, volume)
    if volume.get("configMap"):
        return _object_files(
            "configMap", volume["configMap"]["name"], volume["configMap"], sources, allowance
        )
    if volume.get("secret"):
        source = volume["secret"]
        files = _object_files("secret", source["secretName"], source, sources, allowance)
        return attrs.evolve(files, secret=True)
    if volume.get("downwardAPI"):
        return _downward(pod, volume["downwardAPI"], DEFAULT_MODE, node, pod_ip, allowance)
    if volume.get("projected"):
        return _projected(pod, volume["projected"], sources, tokens, node, pod_ip, allowance)
    kinds = ", ".join(sorted(key for key in volume if key != "name"))
    raise ConfigFailure(f"volume {volume['name']}: {kinds or 'its kind'} is not supported here")


def _empty_directory(pod: Obj, source: Obj, node: NodeFacts) -> EmptyDirectory:
    """Describe an emptyDir volume.

    A tmpfs is at most as large as the pod's memory limit, or the node's allocatable memory.
    """
    if source.get("medium") != "Memory":
        return EmptyDirectory()
    limits = [(c.get("resources") or {}).get("limits") or {} for c in containers(pod)]
    of_containers = [value(str(limit["memory"])) for limit in limits if limit.get("memory")]
    sizes = [
        value(str(source.get("sizeLimit") or 0)),
        value(str(node.allocatable.get("memory", 0))),
        value(str(((pod["spec"].get("resources") or {}).get("limits") or {}).get("memory", 0))),
        sum(of_containers) if len(of_containers) == len(limits) else 0,
    ]
    return EmptyDirectory(True, min((size for size in sizes if size), default=0))


def check_use(pod: Obj, name: str, content: Content) -> None:
    """Check that devices are used in `volumeDevices` only, and file systems in `volumeMounts` only.
    Raises ConfigFailure with the kubelet's message.
    """
    block = isinstance(content, BlockDevice) or (isinstance(content, Source) and content.block)
    mode, field = ("Block", "volumeMounts") if block else ("Filesystem", "volumeDevices")
    for container in all_containers(pod):
        if any(entry["name"] == name for entry in container.get(field) or ()):
            raise ConfigFailure(f"volume {name} has volumeMode {mode}, but is specified in {field}")


def propagated(pod: Obj) -> set[str]:
    """Return the volumes with mount propagation."""
    return {
        mount["name"]
        for container in all_containers(pod)
        for mount in container.get("volumeMounts") or ()
        if (mount.get("mountPropagation") or "None") != "None"
    }


def nested_mount_points(pod: Obj, name: str) -> set[str]:
    """Mount points of other volumes in this read-only volume, which must be created in advance."""
    found = set()
    for container in all_containers(pod):
        entries = container.get("volumeMounts") or ()
        tops = [PurePosixPath(m["mountPath"]) for m in entries if m["name"] == name]
        others = [PurePosixPath(m["mountPath"]) for m in entries]
        for top in tops:
            found |= {str(p.relative_to(top)) for p in others if top in p.parents}
    return {path for path in found if ".." not in PurePosixPath(path).parts}


def _object_files(
    kind: str,
    name: str,
    source: Obj,
    sources: Sources,
    allowance: Allowance,
    mode: int = DEFAULT_MODE,
) -> Files:
    optional = bool(source.get("optional"))
    mode = _mode(source.get("defaultMode"), mode)
    obj = sources.find(kind, name, optional=optional)
    if obj is None:
        return Files({})
    data = data_of(kind, obj)
    items = source.get("items")
    if not items:
        return Files(
            {key: (allowance.take(content), mode) for key, content in sorted(data.items())}
        )
    entries = {}
    for item in items:
        if item["key"] not in data:
            if optional:
                continue
            lack = "references non-existent secret key"
            if kind == "configMap":
                lack = "configmap references non-existent config key"
            raise ConfigFailure(f"{lack}: {item['key']}")
        entries[_checked(item["path"])] = (
            allowance.take(data[item["key"]]),
            _mode(item.get("mode"), mode),
        )
    return Files(entries)


def _mode(given: int | None, default: int) -> int:
    """Return the mode of a file.

    0 is a mode like any other, so only an absent one gets the default.
    """
    return default if given is None else given


def _checked(path: str) -> str:
    """Check that a path stays within the volume, as a second line of defence after the API."""
    if path.startswith("/") or ".." in path.split("/") or not path:
        raise ConfigFailure(f"invalid path {path!r} in a volume")
    return path


def _downward(
    pod: Obj, source: Obj, mode: int, node: NodeFacts, pod_ip: str, allowance: Allowance
) -> Files:
    mode = _mode(source.get("defaultMode"), mode)
    entries = {}
    for item in source.get("items") or ():
        if item.get("fieldRef"):
            text = field_value(pod, item["fieldRef"]["fieldPath"], node, pod_ip)
        else:
            text = resource_value(pod, "", item["resourceFieldRef"], node)
        content = allowance.take(text.encode())
        entries[_checked(item["path"])] = (content, _mode(item.get("mode"), mode))
    return Files(entries)


def _projected(
    pod: Obj,
    source: Obj,
    sources: Sources,
    tokens: Mapping[TokenRequest, str],
    node: NodeFacts,
    pod_ip: str,
    allowance: Allowance,
) -> Files:
    mode = _mode(source.get("defaultMode"), DEFAULT_MODE)
    entries: dict[str, tuple[bytes, int]] = {}
    owners: dict[str, int] = {}
    user = sole_user(pod)
    group = (pod["spec"].get("securityContext") or {}).get("fsGroup")
    for part in source.get("sources") or ():
        if part.get("serviceAccountToken"):
            wanted = part["serviceAccountToken"]
            token = tokens[_token_request(wanted)]
            path = _checked(wanted["path"])
            secret = user is not None or group is not None  # a user other than root must read it
            entries[path] = (token.encode(), 0o600 if secret else mode)
            if user is not None:
                owners[path] = user
        elif part.get("downwardAPI"):
            entries.update(
                _downward(pod, part["downwardAPI"], mode, node, pod_ip, allowance).entries
            )
        elif part.get("configMap") or part.get("secret"):
            kind = "configMap" if part.get("configMap") else "secret"
            files = _object_files(kind, part[kind]["name"], part[kind], sources, allowance, mode)
            entries.update(files.entries)
        elif part:  # the API drops sources of disabled features
            kinds = ", ".join(sorted(part))
            raise ConfigFailure(f"projected volume: source {kinds} is not supported here")
    return Files(entries, owners, secret=True)


def sole_user(pod: Obj) -> int | None:
    """Return the user of all containers of the pod, if they all set the same one."""
    of_pod = (pod["spec"].get("securityContext") or {}).get("runAsUser")
    users = {
        (container.get("securityContext") or {}).get("runAsUser", of_pod)
        for container in (*init_containers(pod), *containers(pod))
    }
    return users.pop() if len(users) == 1 else None
