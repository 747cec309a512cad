"""Makes the spec of a cluster from the flags of `k8slite up`, keyword arguments, or a file."""

from __future__ import annotations

import argparse
import difflib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

import attrs

from k8slite.cluster.options.checks import BadConfiguration, check_configuration
from k8slite.cluster.options.flags import SWITCHES, add_flags, flag_of
from k8slite.cluster.settings.cluster_kind import (
    asks_fast,
    asks_realistic,
    why_no_kind,
    without_kind,
)
from k8slite.cluster.settings.endpoint import CONTROL_PLANE
from k8slite.cluster.settings.mounts import with_host_paths, with_mounts
from k8slite.cluster.settings.option_types import MOUNTS, PATH_LIST
from k8slite.cluster.settings.spec import CONTAINERS, HIDDEN, ClusterSpec, InvalidSpec
from k8slite.cluster.settings.store_backends import DEFAULT_STORE, find_store, why_no_store
from k8slite.cluster.settings.up_options import PLUGIN_DIRECTORIES, UpOptions

if TYPE_CHECKING:
    from k8slite.cluster.host.capabilities import Choice


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise InvalidSpec(message)


def parse_flags(words: list[str]) -> argparse.Namespace:
    """Parse flags of `up`, except --name. Those that are not given are None. Raises InvalidSpec."""
    parser = _Parser(add_help=False, allow_abbrev=False)
    add_flags(parser)
    parser.set_defaults(detach=None)
    return parser.parse_args(words)


def parse_options(name: str | None, options: Mapping[str, Any]) -> argparse.Namespace:
    """Read flags of `up` from Python values, such as {"control_planes": 3, "fast": True}.

    None leaves a flag out, False turns a switch off, and lists are joined by commas. See
    `with_config` for `config` and `nodes`. Raises InvalidSpec.
    """
    known = vars(parse_flags([]))
    given = with_config(options)
    words = []
    settings = given.pop("node_settings", None)
    for option, value in given.items():
        if option not in known:
            close = difflib.get_close_matches(option, known, 1)
            advice = f"did you mean {close[0]!r}?" if close else "see `k8slite up --help-all`"
            raise InvalidSpec(f"{option!r} is no option of `k8slite up`: {advice}")
        if option == "mount":
            words.append(f"--mount={_read_mounts(value)}")
        elif value is True:
            words.append(flag_of(option))
        elif value is not None and value is not False:
            words.append(f"{flag_of(option)}={_text_of(value)}")
    if problem := why_no_kind(given):
        raise InvalidSpec(problem)
    arguments = parse_flags(words)
    vars(arguments).update({option: False for option in SWITCHES if given.get(option) is False})
    arguments.name, arguments.node_settings = name, settings
    return arguments


def with_config(options: Mapping[str, Any]) -> dict[str, Any]:
    """Fill in options from `config`, which is a config file's path or its parsed data.

    If `nodes` is a list, as in a file, it becomes its length and `node_settings`. Raises
    InvalidSpec.
    """
    given = {option: value for option, value in options.items() if value is not None}
    if "config" not in given and not isinstance(given.get("nodes"), list | tuple):
        return given
    from k8slite.cluster.options.files import merged, read_config

    source = given.pop("config", None)
    return merged({} if source is None else read_config(source).options, given)


def _read_mounts(value: object) -> str:
    try:
        return str(MOUNTS.read(value))
    except ValueError as error:
        raise InvalidSpec(f"--mount: {error}") from None


def _text_of(value: object) -> str:
    if isinstance(value, (list, tuple)):
        return ",".join(map(_text_of, value))
    return os.fspath(value) if isinstance(value, os.PathLike) else str(value)


def new_spec(
    arguments: argparse.Namespace, directory: Path, before: ClusterSpec | None = None
) -> tuple[ClusterSpec, str]:
    """The spec of a new cluster, and a notice for the user or "".

    `before` is the cluster that the spec is to change, whose chosen ports and nodes it keeps.
    Raises InvalidSpec, and UnsupportedOption for what this machine or a file does not allow.
    """
    from k8slite.cluster.host.capabilities import UnsupportedOption, choose, why_no_cri, why_no_ipvs

    try:
        check_configuration(arguments)
    except BadConfiguration as error:
        raise UnsupportedOption(str(error)) from error
    default = "fake" if arguments.api_only else "auto"  # needs no network
    runtime, _, endpoint = (arguments.runtime or default).partition("=")
    has_endpoint = bool(arguments.control_plane_endpoint)
    choice = choose(runtime, arguments.proxy or "auto", directory)
    if has_endpoint:
        check_machine_for_endpoint(choice, endpoint)
    is_isolated = _is_isolated(arguments, choice, before)
    if is_isolated and runtime != "process" and arguments.proxy != "userspace":
        choice = _with_isolation(choice, bool(arguments.disable_default_cni), directory)
    store = _store_fields(arguments.store or DEFAULT_STORE, before)
    is_shared = find_store(store["store"]).backend.is_shared
    decided = {
        "control_planes": _or(arguments.control_planes, 3 if is_shared else 1),
        "nodes": _or(arguments.nodes, 0 if arguments.api_only else 2),
        "runtime": choice.runtime,
        "proxy": choice.proxy,
        "isolated_nodes": is_isolated,
        "upstream": is_upstream(vars(arguments)),
        "fast": _is_fast(vars(arguments), before),
        "cni_bin_dir": (arguments.cni_bin_dir or PLUGIN_DIRECTORIES) if arguments.cni_conf else "",
    }
    given = {option: value for option, value in given_options(arguments).items() if value != ""}
    spec = ClusterSpec(
        **(without_kind(given) | decided | store),
        name=arguments.name,
        runtime_endpoint=endpoint,
        user_namespace=choice.user_namespace,
        node_settings=getattr(arguments, "node_settings", None) or (),
    )
    check_store(spec)
    if reason := spec.why_egress_is_open:
        raise InvalidSpec(reason)
    if has_endpoint:
        spec = _with_plane_nodes(spec, is_new=before is None, planes=arguments.control_planes)
    lists = spec.publish, spec.registry_mirrors, spec.cert_sans, spec.host_loopback_ports
    others = spec.mount, spec.node_settings, spec.service_node_port_range
    if any((*lists, *others, before, has_endpoint)):
        from k8slite.cluster.options.settling import settled, with_numbered_nodes

        spec = settled(with_numbered_nodes(spec, before), before)
    if spec.proxy == "ipvs":
        missing = why_no_ipvs(spec.ipvs_scheduler)
        if missing:
            raise UnsupportedOption(f"--proxy ipvs is not available here: {missing}")
    if spec.runtime == "cri" and (missing := why_no_cri(endpoint)):
        raise UnsupportedOption(f"--runtime {spec.runtime_flag} is not available here: {missing}")
    return spec, choice.notice if spec.nodes else ""


def with_added_mounts(spec: ClusterSpec, added: str) -> ClusterSpec:
    """Add values of --mount to the spec of an existing cluster. Raises InvalidSpec."""
    if not added:
        return spec
    from k8slite.cluster.options.settling import check_mounts

    mounts = with_mounts(spec.mount, with_host_paths(_read_mounts(added), expanded))
    changed = attrs.evolve(spec, mount=mounts)
    check_mounts(changed, spec)
    return changed


def check_machine_for_endpoint(choice: Choice, runtime_endpoint: str) -> None:
    """Raise UnsupportedOption if the nodes cannot share a virtual address with this machine."""
    from k8slite.cluster.host.capabilities import UnsupportedOption

    if choice.user_namespace:
        raise UnsupportedOption(
            "--control-plane-endpoint needs root, because this machine cannot reach the nodes' "
            "network of a rootless cluster: run k8slite with sudo"
        )
    if runtime_endpoint:
        raise UnsupportedOption(
            "--control-plane-endpoint would let your program change this machine's network, in "
            "which an external runtime runs hostNetwork pods: use --runtime oci or cri"
        )


def _with_plane_nodes(spec: ClusterSpec, *, is_new: bool, planes: int | None) -> ClusterSpec:
    """Check the static pods, and give the listed nodes with the role control-plane to the planes.

    `planes` is the number of control planes, if the user has given one. Raises InvalidSpec.
    """
    from k8slite.cluster.state.plane_files import read_files

    try:
        if is_new:
            read_files(spec.static_pods, spec.control_plane_files)
    except ValueError as error:
        raise InvalidSpec(str(error)) from None
    listed = spec.node_settings
    own = tuple(node for node in listed if CONTROL_PLANE in node.all_labels)
    is_counted = spec.nodes == len(listed)  # otherwise --nodes has said how many workers there are
    return attrs.evolve(
        spec,
        control_planes=planes or len(own) or spec.control_planes,
        nodes=spec.nodes - len(own) if is_counted else spec.nodes,
        node_settings=tuple(node for node in listed if node not in own),
        plane_settings=own,
    )


def _is_isolated(arguments: argparse.Namespace, choice: Choice, before: ClusterSpec | None) -> bool:
    """Nodes that run containers are isolated, unless the user or an existing cluster says no."""
    if arguments.isolated_nodes is not None:
        return bool(arguments.isolated_nodes)
    if arguments.disable_default_cni or arguments.control_plane_endpoint:
        return True
    return choice.runtime in CONTAINERS and (before is None or before.isolated_nodes)


def _with_isolation(choice: Choice, has_add_on: bool, directory: Path) -> Choice:
    """Check what isolated nodes need, and add to the notice. Raises UnsupportedOption."""
    from k8slite.cluster.host import isolation
    from k8slite.cluster.host.capabilities import UnsupportedOption, why_no_containers

    missing = why_no_containers(directory) if choice.runtime == "none" else ""
    if problem := missing or isolation.tools_problem():
        flag = "--disable-default-cni" if has_add_on else "--isolated-nodes"
        raise UnsupportedOption(f"{flag} is not available here: {problem}")
    notices = choice.notice, isolation.plugins_problem() if has_add_on else None
    return choice._replace(notice="; ".join(str(notice) for notice in notices if notice))


def _store_fields(text: str, before: ClusterSpec | None) -> dict[str, str]:
    """Split the value of --store into the fields of a spec. Raises InvalidSpec."""
    if problem := why_no_store(text):
        raise InvalidSpec(problem)
    name, _, argument = text.partition("=")
    if argument == HIDDEN:  # as `k8slite describe` prints it
        if before is None or before.store != name:
            raise InvalidSpec(f"--store {text}: write the store's argument in place of {HIDDEN}")
        argument = before.store_argument
    found = find_store(name)
    field = "etcd_servers" if found.backend.has_etcd_options else "store_argument"
    return {"store": name, "store_package": found.package, field: argument}


def is_upstream(options: Mapping[str, Any]) -> bool:
    """Whether these options ask for the upstream control plane."""
    return bool(options.get("upstream") or options.get("upstream_dir"))


def _is_fast(options: Mapping[str, Any], before: ClusterSpec | None) -> bool:
    """Whether the cluster is fast. An existing one keeps its kind unless the options choose one."""
    return asks_fast(options) or bool(before and before.fast and not asks_realistic(options))


def given_options(arguments: argparse.Namespace) -> dict[str, Any]:
    """The values of the stored options that the flags give, by name. Paths are made absolute."""
    return {
        field.name: _stored(value, field.metadata["type"])
        for field in attrs.fields(UpOptions)
        if (value := getattr(arguments, field.name, None)) is not None
    }


def _stored(value: Any, kind: object) -> Any:
    if kind is PATH_LIST:
        return ",".join(map(expanded, filter(None, value.split(","))))
    if kind is MOUNTS:
        return with_host_paths(value, expanded)
    return absolute(value) if isinstance(value, Path) else value


def expanded(path: str) -> str:
    """The absolute form of a path that the user has typed, which may start with `~`."""
    return os.path.abspath(os.path.expanduser(path))


def _or(value: int | None, default: int) -> int:
    return default if value is None else value


def absolute(path: Path | None) -> str:
    """The absolute path as text, as a spec stores it; "" for a flag that was not given."""
    return "" if path is None else str(path.absolute())


def check_store(spec: ClusterSpec) -> None:
    """Check the options of an external etcd. Raises InvalidSpec."""
    if spec.backend.has_etcd_options:
        from k8slite.cluster.store.etcd import check_etcd

        check_etcd(spec)
