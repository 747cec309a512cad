"""Translates containerd config patches, which mostly set registry mirrors."""

from __future__ import annotations

import tomllib
from collections.abc import Iterator
from typing import Any, Final
from urllib.parse import urlsplit

from k8slite.cluster.options.kind.format import unsupported
from k8slite.cluster.options.kind.plan import Plan
from k8slite.cluster.options.kind.tuning import tunes_containerd
from k8slite.grammar.fields import TEXT, Invalid, Key, list_of

HOSTS: Final = "/etc/containerd/certs.d"
LOCAL: Final = ("localhost", "127.0.0.1")


def apply_patch(text: str, plan: Plan, where: tuple[Key, ...] = ()) -> None:
    """Add a containerd config patch to the plan. Raises Invalid if it is not valid TOML.

    `where` is the patch's path in the file, which refusals name.
    """
    try:
        document = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise Invalid(f"not valid TOML: {error}") from None
    for path, value in _leaves((), document):
        with plan.checking(*where):
            _apply(path, value, plan)


def _apply(path: tuple[str, ...], value: Any, plan: Plan) -> None:
    match path:
        case ("plugins", _, "registry", "mirrors", registry, "endpoint"):
            for url in list_of(TEXT).read(value):
                _add_mirror(registry, url, plan)
        case ("plugins", _, "registry", "config_path") if value in (HOSTS, f"{HOSTS}/"):
            if not all(node.on_machine(HOSTS) for node in plan.nodes):
                plan.notes.append(
                    f"nodes without a mount of {HOSTS} read that of this machine; a registry "
                    "on localhost needs no entry there"
                )
        case ("plugins", _, "enable_cdi") if value is True:
            pass  # CDI devices always work
        case ("plugins", _, "registry", *_):
            raise unsupported(f"{'.'.join(path[2:])}: configure the registry in {HOSTS}")
        case ("version",) | (*_, "runtimes", "runc", "runtime_type"):
            pass
        case (*_, "default_runtime_name") if value == "runc":
            pass
        case _ if tunes_containerd(path):
            key = path[2:] if path[0] == "plugins" else path
            plan.ignored.append(f"containerd's {'.'.join(key)}")
        case _:
            raise unsupported(f"{'.'.join(path)}: nodes do not run containerd")


def _leaves(path: tuple[str, ...], value: Any) -> Iterator[tuple[tuple[str, ...], Any]]:
    if not isinstance(value, dict):
        yield path, value
        return
    for key, each in value.items():
        yield from _leaves((*path, key), each)


def _add_mirror(registry: str, url: str, plan: Plan) -> None:
    """Add a registry's mirror to the plan, unless it is Docker's name for a local registry.

    In kind, localhost is the node, so its recipe gives the machine's registry a second name.
    """
    host = urlsplit(url if "://" in url else f"//{url}").hostname or ""
    is_of_docker = host not in LOCAL and ("." not in host or host.endswith(".docker.internal"))
    if is_of_docker and registry.partition(":")[0] in LOCAL:
        plan.notes.append(f"nodes reach {registry} on this machine directly, not through {url}")
        return
    if is_of_docker:
        plan.notes.append(
            f"the mirror {url} is used only if this machine can resolve {host}: nodes are not in "
            "Docker's network"
        )
    plan.add("registry_mirrors", f"{registry}={url}")
