"""A `kube-apiserver` replacement for envtest.

Set $K8SLITE_ENVTEST_CONTROLLERS to also run controllers, a scheduler and fake nodes.
"""

from __future__ import annotations

import argparse
import gc
import os
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.apiserver import flags
from k8slite.apiserver.admission_plugins import check_names
from k8slite.apiserver.config import ApiserverConfig
from k8slite.apiserver.features import enabled_by
from k8slite.apiserver.server import Apiserver
from k8slite.lab.injection.api.hook import open_apiserver
from k8slite.testing.envtest.program import log, run_program
from raftkv.base.host import Address
from raftkv.base.linux.host import OsHost

CONTROLLERS: Final = "K8SLITE_ENVTEST_CONTROLLERS"
NODES: Final = "K8SLITE_ENVTEST_NODES"
GC_THRESHOLDS: Final = (50_000, 50, 100)
LISTS: Final[dict[str, Callable[[str], object]]] = {
    "--feature-gates": enabled_by,
    "--enable-admission-plugins": lambda name: check_names([name], []),
    "--disable-admission-plugins": lambda name: check_names([], [name]),
}
"""Flags that may be repeated, each with a check of one entry that raises ValueError."""


class _Extend(argparse.Action):
    """An argparse action that appends the supported entries to a comma-separated list."""

    def __call__(
        self, parser: object, namespace: argparse.Namespace, values: Any, flag: str | None = None
    ) -> None:
        for entry in filter(None, (values or "").split(",")):
            try:
                LISTS[self.option_strings[0]](entry)
            except ValueError as error:
                log.warning("k8slite ignores %s=%s: %s", flag, entry, error)
            else:
                setattr(namespace, self.dest, f"{getattr(namespace, self.dest)},{entry}".strip(","))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="kube-apiserver", allow_abbrev=False, conflict_handler="resolve"
    )
    flags.add_flags(parser)
    add = parser.add_argument
    for flag in LISTS:
        add(flag, action=_Extend, nargs="?", default="")
    add("--bind-address", default="127.0.0.1")
    add("--secure-port", type=int, required=True)
    add("--cert-dir", type=Path, required=True)
    add("--advertise-address", default="")
    add("--authorization-mode", action="append", default=[])
    add("--anonymous-auth", nargs="?", const="true", default="true", choices=("true", "false"))
    add("--service-cluster-ip-range", default="10.0.0.0/24")
    add("--service-node-port-range", default="30000-32767")
    add("--service-account-issuer", default="https://kubernetes.default.svc")
    add("--service-account-key-file")  # the public half of the signing key
    add("--allow-privileged", nargs="?")  # they always are
    return parser


def _config_of(arguments: argparse.Namespace) -> ApiserverConfig:
    """Build the API server's configuration from its flags. Raises OSError or ValueError."""
    arguments.listen = str(Address(arguments.bind_address, arguments.secure_port))
    if not arguments.tls_cert_file:
        arguments.tls_cert_file = arguments.cert_dir / "apiserver.crt"
        arguments.tls_private_key_file = arguments.cert_dir / "apiserver.key"
    client_ca = Path(arguments.client_ca_file).read_bytes() if arguments.client_ca_file else b""
    if not os.path.exists(arguments.tls_cert_file):
        raise ValueError(f"there is no certificate {arguments.tls_cert_file}")
    first_port, _, last_port = arguments.service_node_port_range.partition("-")
    return attrs.evolve(
        flags.read_flags(arguments),
        client_ca=client_ca,
        anonymous=arguments.anonymous_auth == "true",
        authorization=_authorizes(arguments.authorization_mode),
        advertise_address=arguments.advertise_address,
        service_cidr=arguments.service_cluster_ip_range,
        service_account_issuer=arguments.service_account_issuer,
        node_port_first=int(first_port),
        node_port_last=int(last_port),
    )


def _authorizes(values: Sequence[str]) -> bool:
    modes = {mode for value in values for mode in value.split(",")}
    if others := modes - {"AlwaysAllow", "Node", "RBAC"}:
        raise ValueError(f"--authorization-mode={min(others)}: use --authorization-config instead")
    return "AlwaysAllow" not in modes


def _open(arguments: argparse.Namespace) -> AbstractAsyncContextManager[Apiserver]:
    """Open the API server, with controllers if the environment requests them.

    Raises OSError or ValueError.
    """
    config = _config_of(arguments)
    wanted = os.environ.get(CONTROLLERS, "").strip()
    if wanted.lower() in ("", "0", "false"):
        return open_apiserver(config, OsHost())
    from k8slite.testing.envtest.controllers import open_with_controllers, read_choice

    choice = read_choice(wanted, os.environ.get(NODES, ""))
    root_ca = Path(arguments.tls_cert_file).read_text()  # envtest does not save its CA
    return open_with_controllers(config, choice, root_ca, arguments.cert_dir)


async def _serve(arguments: argparse.Namespace) -> None:
    async with _open(arguments):
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        await trio.sleep_forever()


def main() -> int:
    """Run the `kube-apiserver` replacement and return its exit code."""
    return run_program(_parser(), _serve)


if __name__ == "__main__":
    sys.exit(main())
