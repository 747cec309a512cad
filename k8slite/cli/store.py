"""`k8slite store`: connect `raftkv` and `etcdctl` to a cluster's store."""

from __future__ import annotations

import argparse
import contextlib
import os
import shlex
import shutil
import zlib
from collections.abc import Mapping, Sequence
from typing import Any, Final

from k8slite.cli.common import add_command, add_name, ask, running
from k8slite.cli.executing import ProgramParser, add_program, enter_network, execute
from k8slite.cli.output import CommandFailed, print_json
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, Component, components
from k8slite.cluster.state.layout import Layout
from raftkv.base.atomic_files import write_file

ENV: Final = """\
Print the store's endpoints and client certificate, as the environment variables that raftkv and
etcdctl read. The certificate gives full access to all objects, including Secrets. Run the command
again after the members have changed.

examples:
  eval "$(k8slite store env)"
  raftkv status
  etcdctl endpoint status -w table
"""
EXEC: Final = """\
Run a command with the variables of `k8slite store env`. With `up --upstream`, the command runs in
an etcd member's network namespace, since etcd cannot be reached from outside. A flag of etcdctl,
such as --endpoints in a printed runbook, overrides its variable. The exit code is the command's.

examples:
  k8slite store exec -- raftkv status
  k8slite store exec -- etcdctl get /registry/ --prefix --keys-only
  k8slite store exec --member raftkv-2 -- etcdctl endpoint health
"""
ETCDCTL_FILES: Final = ("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY")
RAFTKV_FILES: Final = ("RAFTKV_TLS_CA", "RAFTKV_TLS_CERT", "RAFTKV_TLS_KEY")
VARIABLES: Final = ("RAFTKV_ENDPOINTS", *RAFTKV_FILES, "ETCDCTL_ENDPOINTS", *ETCDCTL_FILES)
"""Those that a cluster does not need are unset, as they may lead to another cluster's store."""
CLIENT_FILES: Final = ("store-ca.crt", "store-client.crt", "store-client.key")
OVERRIDES: Final = {
    f"--{variable.removeprefix('ETCDCTL_').lower()}": variable
    for variable in ("ETCDCTL_ENDPOINTS", *ETCDCTL_FILES)
}
"""The variable for each flag. etcdctl exits if it gets both."""
WRAPPER: Final = """\
#!/bin/sh
for word; do
  case ${{word%%=*}} in
    --) break ;;
{cases}
  esac
done
exec {etcdctl} "$@"
"""


def add_commands(commands: Any) -> None:
    parser = commands.add_parser(
        "store",
        help="connect raftkv or etcdctl to the cluster's store",
        description="Look inside the store of a cluster's objects, with raftkv or etcdctl.",
    )
    actions = parser.add_subparsers(metavar="ACTION", required=True, parser_class=ProgramParser)
    env = add_command(actions, "env", "print the endpoints and certificates", _env, ENV)
    run = add_command(actions, "exec", "run raftkv or etcdctl against the store", _exec, EXEC)
    for action in (env, run):
        add_name(action).add_argument(
            "--member", help="connect only to this member, such as raftkv-2 (default: all members)"
        )
    env.add_argument(
        "-o",
        "--output",
        choices=("shell", "json"),
        default="shell",
        help="output format (default: shell)",
    )
    add_program(run)


def _env(arguments: argparse.Namespace) -> int:
    layout = running(arguments.name, any_version=True)
    spec, place = layout.read()
    if spec.upstream:
        raise CommandFailed(
            "with --upstream, etcd can be reached only from its own network: use "
            f"`k8slite store exec --name {spec.name} -- etcdctl ...`"
        )
    variables = _variables(layout, spec, place, _members(spec, arguments.member))
    if arguments.output == "json":
        print_json(variables)
    else:
        for name in VARIABLES:
            value = variables.get(name)
            print(f"export {name}={shlex.quote(value)}" if value else f"unset {name}")
    return 0


def _exec(arguments: argparse.Namespace) -> int:
    layout = running(arguments.name, any_version=True)
    spec, place = layout.read()
    members = _members(spec, arguments.member)
    for name in VARIABLES:
        os.environ.pop(name, None)
    os.environ.update(_variables(layout, spec, place, members))
    if spec.upstream_dir:  # the tools of this etcd version come first
        directories = (os.path.join(spec.upstream_dir, below) for below in ("", "bin"))
        beside = [path for path in directories if shutil.which("etcdctl", path=path)]
        os.environ["PATH"] = os.pathsep.join([*beside, *os.get_exec_path()])
    _let_flags_override(layout, arguments.program)
    if spec.upstream:
        _enter_etcd_network(layout, spec, members, arguments.program)
    execute(arguments.program)


def _let_flags_override(layout: Layout, program: Sequence[str]) -> None:
    """Hide each variable from an etcdctl that is given its flag, also if a script runs it."""
    if os.path.basename(program[0]) == "etcdctl":
        for word in program:
            os.environ.pop(OVERRIDES.get(word.partition("=")[0], ""), None)
        return
    etcdctl = shutil.which("etcdctl")
    if etcdctl is None or f"{os.sep}.etcdctl-" in etcdctl:  # an outer `store exec` has wrapped it
        return
    cases = "\n".join(f"    {flag}) unset {variable} ;;" for flag, variable in OVERRIDES.items())
    script = WRAPPER.format(cases=cases, etcdctl=shlex.quote(os.path.abspath(etcdctl))).encode()
    directory = layout.data(f".etcdctl-{zlib.crc32(script):x}")
    with contextlib.suppress(OSError):  # a full disk must not keep the user from freeing it
        directory.mkdir(exist_ok=True)
        write_file(directory / "etcdctl", script, 0o700)
        os.environ["PATH"] = os.pathsep.join([str(directory), *os.get_exec_path()])


def _members(spec: ClusterSpec, chosen: str | None) -> list[Component]:
    """Return the chosen member, or all members. Raises CommandFailed."""
    if not spec.backend.has_members and not spec.backend.has_etcd_options:
        raise CommandFailed(
            f"cluster {spec.name!r} uses --store {spec.store}, which etcdctl cannot connect to: "
            "create one with --store raftkv"
        )
    members = {member.name: member for member in components(spec) if member.role == "raftkv"}
    if chosen is None:
        return list(members.values())
    if chosen not in members:
        known = f"there are {', '.join(members)}" if members else "the store is an external etcd"
        raise CommandFailed(f"there is no member {chosen!r}; {known}")
    return [members[chosen]]


def _variables(
    layout: Layout, spec: ClusterSpec, place: Place, members: list[Component]
) -> dict[str, str]:
    from k8slite.cluster.store.etcd_port import etcd_address
    from k8slite.cluster.upstream.addresses import ETCD_CLIENT_PORT, private_address

    if spec.backend.has_etcd_options:
        own = spec.etcd_cafile, spec.etcd_certfile, spec.etcd_keyfile
        given = {name: file for name, file in zip(ETCDCTL_FILES, own, strict=True) if file}
        return {"ETCDCTL_ENDPOINTS": spec.etcd_servers, **given}
    files = [str(layout.pki / name) for name in CLIENT_FILES]
    etcdctl = dict(zip(ETCDCTL_FILES, files, strict=True))
    if spec.upstream:
        hosts = (private_address(member.role, member.number) for member in members)
        urls = (f"https://{host}:{ETCD_CLIENT_PORT}" for host in hosts)
        return {"ETCDCTL_ENDPOINTS": ",".join(urls), **etcdctl}
    addresses = [place.raft_client(member.number) for member in members]
    return {
        "RAFTKV_ENDPOINTS": ",".join(map(str, addresses)),
        **dict(zip(RAFTKV_FILES, files, strict=True)),
        "ETCDCTL_ENDPOINTS": ",".join(f"https://{etcd_address(address)}" for address in addresses),
        **etcdctl,
    }


def _enter_etcd_network(
    layout: Layout, spec: ClusterSpec, members: list[Component], program: Sequence[str]
) -> None:
    """Move this process beside a member, preferring one that it names and that runs.

    Raises CommandFailed.
    """
    from k8slite.cluster.upstream.addresses import ETCD_CLIENT_PORT, etcd_url
    from k8slite.network.control_planes import component_namespace

    status = ask(spec.name, {"op": "status"})
    rows: Mapping[str, Any] = status["components"]
    named = [m for m in members if etcd_url(m.number, ETCD_CLIENT_PORT) in " ".join(program)]
    name = min(named or members, key=lambda member: rows[member.name]["state"] != "running").name
    namespace = component_namespace(layout.network(spec.name), name)
    enter_network(status["own"]["zygote"]["pid"], namespace, name)
