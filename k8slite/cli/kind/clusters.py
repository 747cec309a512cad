"""The commands of `kind` that create, list, export and delete clusters."""

from __future__ import annotations

import argparse
import base64
import contextlib
import hashlib
import shlex
import ssl
import sys
import tempfile
from pathlib import Path
from typing import Any, Final

from k8slite.api.encoding import yaml_codec
from k8slite.cli.common import add_on_note, note_if_stopped, start_command
from k8slite.cli.output import CommandFailed
from k8slite.cluster.forwarding.publishing import published, target_of
from k8slite.cluster.identity import user_kubeconfig
from k8slite.cluster.launcher import start, stop
from k8slite.cluster.nodes.machines import node_names
from k8slite.cluster.settings.ports import APISERVER, LOOPBACK
from k8slite.cluster.settings.spec import NAME_LENGTH, ClusterSpec, InvalidSpec, check_name
from k8slite.cluster.state.layout import Layout, find, known, locate
from raftkv.base.cli.parser import UsageError
from raftkv.base.cli.private_output import make_output_private

DEFAULT_NAME: Final = "kind"


def tell(words: str) -> None:
    with contextlib.suppress(BrokenPipeError):
        sys.stderr.write(f"{words}\n")


def own_name(name: str) -> str:
    """The name of a cluster for k8slite, which allows fewer characters than kind, and no dots."""
    try:
        check_name(name)
    except InvalidSpec:
        digest = hashlib.sha256(name.encode(errors="replace")).hexdigest()[:6]
        plain = "".join(c if c.isascii() and c.isalnum() else "-" for c in name.lower())
        return f"{plain[: NAME_LENGTH - 7]}-{digest}".lstrip("-")
    return name


def _record(layout: Layout) -> Path:
    """Return the file that stores a cluster's kind name.

    Clusters without this file are neither listed nor deleted.
    """
    return layout.data("kind-name")


def _names() -> list[str]:
    return sorted(_record(each).read_text() for _, each in known() if _record(each).is_file())


def nodes_of(name: str) -> list[str]:
    """List a cluster's node names, or nothing if the cluster does not exist."""
    layout = find(own_name(name))
    return node_names(layout.read()[0]) if layout.exists() else []


def create(arguments: argparse.Namespace) -> None:
    kubeconfig = user_kubeconfig.paths_of(arguments.kubeconfig)[0]
    try:
        user_kubeconfig.check(kubeconfig)
        name, layout, spec = _plan(arguments)
        tell(f'Creating cluster "{name}" ...')
        _start(name, layout, spec)
    except (InvalidSpec, start.CannotStart) as error:
        raise CommandFailed(f"failed to create cluster: {error}") from error
    for port in published(spec):
        tell(f" • published: {port.listener} -> {target_of(port, spec)}")
    if spec.disable_default_cni:
        tell(add_on_note(layout))
    user_kubeconfig.edit(kubeconfig, f"kind-{name}", _kubeconfig(name, internal=False))
    where = f" --kubeconfig {shlex.quote(arguments.kubeconfig)}" if arguments.kubeconfig else ""
    tell(f'Set kubectl context to "kind-{name}"\nYou can now use your cluster with:\n')
    tell(f"kubectl cluster-info --context kind-{name}{where}\nk8slite status --name {spec.name}")


def _plan(arguments: argparse.Namespace) -> tuple[str, Layout, ClusterSpec]:
    """Check everything before anything starts. Raises InvalidSpec."""
    from k8slite.cluster.host.capabilities import UnsupportedOption
    from k8slite.cluster.options.files import merged, read_config
    from k8slite.cluster.options.kind.cluster import image_notes
    from k8slite.cluster.options.kind.format import API_VERSION, NAME
    from k8slite.cluster.options.reading import new_spec, parse_options

    try:
        NAME.read(arguments.name or DEFAULT_NAME)
    except ValueError as error:
        raise InvalidSpec(f"--name {error}") from None
    source = arguments.config or {"apiVersion": API_VERSION, "kind": "Cluster"}
    config = read_config(source, arguments.name)
    name = arguments.name or config.name or DEFAULT_NAME
    options = parse_options(own_name(name), merged(config.options, {}))
    layout = locate(options.name, options.dir)
    if layout.exists():
        start_it = f"; it is not running: start it with {start_command(options.name)}"
        hint = "" if layout.is_running() else start_it
        raise InvalidSpec(f'node(s) already exist for a cluster with the name "{name}"{hint}')
    try:
        with config.located({}):
            spec, notice = new_spec(options, layout.root)
    except UnsupportedOption as error:
        raise InvalidSpec(str(error)) from error
    for note in filter(None, (*config.notes, *image_notes([arguments.image]), notice)):
        tell(f"note: {note}")
    return name, layout, spec


def _start(name: str, layout: Layout, spec: ClusterSpec) -> None:
    """Start a cluster, mark it as kind's, and wait until it is ready. Raises CannotStart."""
    cluster = start.start(spec.name, layout, spec)
    try:
        _record(layout).write_text(name)
        for notice in cluster.wait_ready(lambda seconds, step: tell(f" • {step}")):
            tell(f"warning: {notice}")
    except (KeyboardInterrupt, OSError):
        cluster.stop()
        raise
    cluster.detach()


def delete(arguments: argparse.Namespace) -> None:
    _delete(arguments.name or DEFAULT_NAME, arguments.kubeconfig)


def delete_several(arguments: argparse.Namespace) -> None:
    if not arguments.all and not arguments.names:
        raise UsageError("no cluster names provided")
    for name in _names() if arguments.all else arguments.names:
        _delete(name, arguments.kubeconfig)


def _delete(name: str, kubeconfig: str) -> None:
    """Delete a cluster and its context. As in kind, a missing cluster is not an error."""
    tell(f'Deleting cluster "{name}" ...')
    layout = find(own := own_name(name))
    if layout.exists() and not _record(layout).is_file():
        raise CommandFailed(f"kind did not create {own!r}; to delete it: k8slite down --name {own}")
    if layout.is_ours():
        try:
            stop.delete(own, layout)
        except stop.CannotEnd as error:
            raise CommandFailed(f'failed to delete cluster "{name}": {error}') from error
    for path in user_kubeconfig.paths_of(kubeconfig):
        if _is_of_other_cluster(path, f"kind-{name}"):
            tell(f'note: the context "kind-{name}" in {path} is not from k8slite, so it stays')
        else:
            user_kubeconfig.edit(path, f"kind-{name}", None)


def _is_of_other_cluster(kubeconfig: Path, context: str) -> bool:
    """Whether a context has a certificate authority that is not ours, as the real kind's have."""
    with contextlib.suppress(OSError, ValueError, LookupError, TypeError):
        config = yaml_codec.load(kubeconfig.read_bytes()) if kubeconfig.is_file() else {}
        for entry in (each for each in config["clusters"] if each["name"] == context):
            authority = base64.b64decode(entry["cluster"]["certificate-authority-data"]).decode()
            return b"k8slite" not in ssl.PEM_cert_to_DER_cert(authority)
    return False


def get_clusters(arguments: argparse.Namespace) -> None:
    for name in (names := _names()):
        note_if_stopped(own_name(name))
    _list(names, "No kind clusters found.")


def get_nodes(arguments: argparse.Namespace) -> None:
    names = _names() if arguments.all_clusters else [arguments.name or DEFAULT_NAME]
    for name in names:
        note_if_stopped(own_name(name))
    which = "any cluster" if arguments.all_clusters else f'cluster "{names[0]}"'
    _list([node for name in names for node in nodes_of(name)], f"No kind nodes found for {which}.")


def _list(names: list[str], otherwise: str) -> None:
    sys.stdout.write("".join(f"{name}\n" for name in names))
    if not names:
        tell(otherwise)


def get_kubeconfig(arguments: argparse.Namespace) -> None:
    found = _kubeconfig(arguments.name or DEFAULT_NAME, internal=arguments.internal)
    make_output_private()
    sys.stdout.write(yaml_codec.dump(found))


def export_kubeconfig(arguments: argparse.Namespace) -> None:
    name = arguments.name or DEFAULT_NAME
    found = _kubeconfig(name, internal=arguments.internal)
    user_kubeconfig.edit(user_kubeconfig.paths_of(arguments.kubeconfig)[0], f"kind-{name}", found)
    tell(f'Set kubectl context to "kind-{name}"')


def _kubeconfig(name: str, *, internal: bool) -> dict[str, Any]:
    """Build a cluster's kubeconfig with kind's context name and any `apiServerAddress`."""
    from k8slite.cluster.identity.kubeconfig import with_labelled_keys  # slow to import

    layout = find(own_name(name))
    context = f"kind-{name}"
    if not layout.kubeconfig.is_file():
        raise CommandFailed(f'could not locate any control plane nodes for cluster named "{name}"')
    note_if_stopped(own_name(name))
    spec, place = layout.read()
    found: dict[str, Any] = yaml_codec.load(with_labelled_keys(layout.kubeconfig.read_text()))
    for key in user_kubeconfig.SECTIONS:
        found[key] = [{**found[key][0], "name": context}]
    found["contexts"][0]["context"] = {"cluster": context, "user": context}
    certified = set(spec.cert_sans.split(",")) - {LOOPBACK}
    outer = [
        p.listener for p in published(spec) if p.service == APISERVER and p.address in certified
    ]
    address = f"{place.host}:{place.port}" if internal else (*outer, place.api)[0]
    found["clusters"][0]["cluster"]["server"] = f"https://{address}"
    return {**found, "current-context": context}


def export_logs(arguments: argparse.Namespace) -> None:
    from k8slite.cli.status import read_status
    from k8slite.cli.version import own_version
    from k8slite.cluster.export import CannotExport, export

    name = arguments.name or DEFAULT_NAME
    layout = find(own_name(name))
    if not layout.is_ours():  # of a failed start only the logs are left
        raise CommandFailed(f'unknown cluster "{name}"')
    note_if_stopped(own_name(name))
    directory = arguments.directory or tempfile.mkdtemp(prefix="kind-logs-")
    status = read_status(own_name(name), memory=True) if layout.exists() else {}
    tell(f'Exporting logs for cluster "{name}" to:')
    try:
        _, missing = export(layout, status, own_version(), Path(directory))
    except CannotExport as error:
        raise CommandFailed(str(error)) from error
    print(directory)
    for words in missing:
        tell(f"note: {words}")
