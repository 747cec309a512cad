"""Validates a cluster's host ports and mounts, and allocates ports that were not specified."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

import attrs

from k8slite.cluster.forwarding.publishing import PortTaken, bind, held, published
from k8slite.cluster.settings.mounts import parse_mounts
from k8slite.cluster.settings.node_numbers import numbered
from k8slite.cluster.settings.node_settings import NodeSettings
from k8slite.cluster.settings.ports import APISERVER, Port, check_distinct, parse_ports
from k8slite.cluster.settings.spec import ROLES, ClusterSpec, InvalidSpec

SPEC_BYTES_MAX: Final = 56 * 1024
"""The largest spec, since every process of a cluster gets it in one packet."""
FREE_PORTS_FROM: Final = 32768
"""Where the range begins in which Linux chooses free ports, by default."""
_HOST: Final = r"[A-Za-z0-9][-_.A-Za-z0-9]*(:[0-9]+)?"
_RESERVED: Final = rf"switch|machine|({'|'.join(ROLES)}|node|control-plane)(-[0-9]+)?"


def with_numbered_nodes(spec: ClusterSpec, before: ClusterSpec | None = None) -> ClusterSpec:
    """Number the nodes listed in a config file, and sort their settings by number.

    `before` is the cluster that the spec changes, whose nodes keep their numbers. Without a list,
    they also keep their names, as with `scale`. Raises InvalidSpec.
    """
    if not spec.node_settings:
        if before is None:
            return spec
        names = tuple(NodeSettings(name=node.name) for node in before.node_settings)
        return attrs.evolve(spec, vacant=before.vacant, node_settings=names)
    padding = (NodeSettings(),) * (spec.nodes - len(spec.node_settings))
    listed, spare = spec.node_settings[: spec.nodes] + padding, spec.node_settings[spec.nodes :]
    names_given = [node.name for node in spec.node_settings if node.name]
    for name in (name for name, count in Counter(names_given).items() if count > 1):
        raise InvalidSpec(f"--nodes: {name!r} is the name of another node")
    existing = {n: before.node_name(n) for n in before.worker_numbers} if before else {}
    try:
        nodes = dict(zip(numbered(listed, existing), listed, strict=True))
    except ValueError as error:
        raise InvalidSpec(f"--nodes: {error}") from None
    settings = [nodes.get(n, NodeSettings()) for n in range(1, max(nodes, default=0) + 1)]
    while padding and settings and settings[-1] == NodeSettings():
        settings.pop()  # With thousands of nodes, these would not fit into the spec.
    return spec.with_nodes(nodes, node_settings=(*settings, *spare))


def settled(spec: ClusterSpec, before: ClusterSpec | None = None) -> ClusterSpec:
    """Check a spec's nodes, lists and ports, and return it with a number for each published port 0.

    That is the number which the port had `before`, or else a free one.
    Raises InvalidSpec, whose message starts with the flag.
    """
    _check_size(spec)
    _check_nodes(spec)
    check_mounts(spec, before)
    _check_words(spec)
    try:
        spec = _with_chosen_ports(spec, _listed_ports(before) if before else [])
        ports = published(spec)
        check_distinct([*ports, *([Port(spec.port, 1, service=APISERVER)] if spec.port else [])])
    except (ValueError, PortTaken) as error:
        raise InvalidSpec(f"--publish: {error}") from None
    if spec.runtime == "fake" and (
        port := next((p for p in ports if p.service != APISERVER), None)
    ):
        raise InvalidSpec(f"--publish {port}: with --runtime fake no pod listens on any port")
    _check_size(spec)  # with the numbers of the ports
    return spec


def _check_size(spec: ClusterSpec) -> None:
    if len(json.dumps(spec.to_json())) > SPEC_BYTES_MAX:
        raise InvalidSpec(
            f"the cluster config exceeds {SPEC_BYTES_MAX >> 10} KiB: list fewer nodes, labels "
            "or ports"
        )


def without_taken_ports(spec: ClusterSpec) -> tuple[ClusterSpec, list[str]]:
    """Drop the published ports that are already in use; return the spec and a note for each.

    A restored cluster needs this, since its original may still run.
    """
    notes = []

    def free(ports: list[Port], node: int) -> Iterator[Port]:
        for port in ports:
            try:
                with held([port]):
                    yield port
            except PortTaken:
                notes.append(f"{port.listener} is not available, so it does not publish {port}")

    try:
        return _with_each_list(spec, free), notes
    except ValueError as error:
        raise InvalidSpec(f"--publish: {error}") from None


def _with_each_list(
    spec: ClusterSpec, change: Callable[[list[Port], int], Iterable[Port]]
) -> ClusterSpec:
    """Apply `change` to the cluster's port list and to each node's port list."""

    def text(ports: str, node: int) -> str:
        return ",".join(dict.fromkeys(map(str, change(parse_ports(ports), node))))

    listed = enumerate(spec.node_settings, 1)
    nodes = tuple(attrs.evolve(each, publish=text(each.publish, n)) for n, each in listed)
    return attrs.evolve(spec, publish=text(spec.publish, 0), node_settings=nodes)


def _listed_ports(spec: ClusterSpec) -> list[Port]:
    """The published ports, and those of the nodes that `scale` may add."""
    lists = enumerate((spec.publish, *(node.publish for node in spec.node_settings)))
    return [port._replace(node=node) for node, text in lists for port in parse_ports(text)]


def _with_chosen_ports(spec: ClusterSpec, former: list[Port]) -> ClusterSpec:
    """Replace each host port 0 with the port previously used for its target, or a free port."""
    taken = {each.host for port in _listed_ports(spec) for each in port.each()} | {spec.port}
    # If a fixed port with the same target has left the file, the chosen one is the one to keep.
    former = sorted(former, key=lambda old: old.host < FREE_PORTS_FROM)

    def candidates(port: Port, sockets: contextlib.ExitStack) -> Iterator[int]:
        yield from (old.host for old in former if old._replace(host=0) == port)
        while True:
            yield sockets.enter_context(bind(port)).getsockname()[1]

    def chosen(port: Port, node: int) -> Port:
        if port.host:
            return port
        with contextlib.ExitStack() as sockets:
            host = next(n for n in candidates(port._replace(node=node), sockets) if n not in taken)
        taken.add(host)
        return port._replace(host=host)

    return _with_each_list(spec, lambda ports, node: [chosen(port, node) for port in ports])


def _check_nodes(spec: ClusterSpec) -> None:
    seen = set()
    numbers = set(spec.node_numbers)
    planes = {number: f"control-plane-{plane}" for plane, number in spec.plane_nodes.items()}
    for number in (*range(1, len(spec.node_settings) + 1), *planes):
        node = spec.settings_of(number) or NodeSettings()
        name = spec.node_name(number)
        usual = planes.get(number, f"node-{number}")
        if name in seen or (name != usual and re.fullmatch(_RESERVED, name)):
            raise InvalidSpec(f"--nodes: {name!r} is the name of another node or of a component")
        seen.add(name)
        for mount in node.mounts if number in numbers else ():
            path = Path(mount.host_path)
            there = next(each for each in (path, *path.parents) if os.path.exists(each))
            if there != path and not mount.create:
                raise InvalidSpec(f"--nodes: {name} mounts {path}, which does not exist")
            if there != path and not (there.is_dir() and os.access(there, os.W_OK)):
                raise InvalidSpec(f"--nodes: {name} mounts {path}, which cannot be created")


def check_mounts(spec: ClusterSpec, before: ClusterSpec | None) -> None:
    """Raise InvalidSpec for a bad new value of --mount. An older path may be unplugged."""
    known = parse_mounts(before.mount if before else "")
    for mount in (mount for mount in parse_mounts(spec.mount) if mount not in known):
        if mount.target == "/":
            raise InvalidSpec("--mount: / cannot replace a node's root: use a path, as in /:/host")
        try:
            os.stat(mount.host_path)
        except OSError as error:
            raise InvalidSpec(f"--mount: {mount.host_path}: {error.strerror}") from None


def _check_words(spec: ClusterSpec) -> None:
    mirrors_of(spec)
    _check_handlers(spec)
    for name in filter(None, spec.cert_sans.split(",")):
        if not re.fullmatch(r"(\*\.)?[-_.:A-Za-z0-9]{1,253}", name):
            raise InvalidSpec(f"--cert-sans: {name!r} is neither a host name nor an address")
    for port in filter(None, spec.host_loopback_ports.split(",")):
        if not re.fullmatch(r" *[0-9]{1,5} *", port) or not 0 < int(port) <= 65535:
            raise InvalidSpec(f"--host-loopback-ports: {port!r} must be a port from 1 to 65535")
        if spec.proxy == "none":
            raise InvalidSpec("--host-loopback-ports needs the built-in proxy: omit --proxy none")
    if ports := spec.service_node_port_range:
        match = re.fullmatch(r"([0-9]{1,5})-([0-9]{1,5})", ports)
        if not match or not 0 < int(match[1]) <= int(match[2]) <= 65535:
            raise InvalidSpec(f"--service-node-port-range {ports}: must be like 30000-32767")


def _check_handlers(spec: ClusterSpec) -> None:
    if not spec.runtime_handlers:
        return
    from k8slite.kubelet.runtime.cri.handlers import parse_handler

    if spec.runtime_flag != "cri":
        raise InvalidSpec(
            "--runtime-handlers configures k8slite's own containerd, so it needs --runtime cri"
        )
    names = set()
    for text in spec.runtime_handlers.split(","):
        try:
            handler = parse_handler(text)
        except ValueError as error:
            raise InvalidSpec(f"--runtime-handlers {text!r}: {error}") from None
        if handler.name in names:
            raise InvalidSpec(f"--runtime-handlers: {handler.name} is given twice")
        if not shutil.which(handler.program):
            raise InvalidSpec(f"--runtime-handlers {text!r}: {handler.program} is not installed")
        if handler.config and not os.path.isfile(handler.config):
            raise InvalidSpec(f"--runtime-handlers {text!r}: there is no file {handler.config}")
        names.add(handler.name)


def mirrors_of(spec: ClusterSpec) -> dict[str, list[str]]:
    """The URLs of mirrors, in their order, by registry; `*` is any other. Raises InvalidSpec."""
    found: dict[str, list[str]] = {}
    for pair in filter(None, spec.registry_mirrors.split(",")):
        if not re.fullmatch(rf"(\*|{_HOST})=(https?://)?{_HOST}(/[-/_.~%A-Za-z0-9]*)?", pair):
            raise InvalidSpec(
                f"--registry-mirrors: {pair!r} must be like docker.io=https://mirror.example.com"
            )
        registry, _, url = pair.partition("=")
        found.setdefault(registry, []).append(url)
    return found
