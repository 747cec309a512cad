"""`k8slite up | start`: create or start a cluster, and stay in the foreground unless detached."""

from __future__ import annotations

import argparse
import contextlib
import shlex
import signal
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from types import FrameType
from typing import TYPE_CHECKING, Any, Final

import attrs

from k8slite.cli.common import (
    DEFAULT_NAME,
    add_command,
    add_name,
    add_on_note,
    existing,
    notes_on_files,
    pods_of,
)
from k8slite.cli.output import CommandFailed
from k8slite.cluster.changes.configuring import ROLLING, with_ports_of, with_rolling_of
from k8slite.cluster.control_socket import running_code
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.forwarding.publishing import PortTaken, held, published, target_of
from k8slite.cluster.options.flags import add_flags, flag_of
from k8slite.cluster.options.reading import (
    absolute,
    check_store,
    given_options,
    new_spec,
    parse_options,
    with_added_mounts,
)
from k8slite.cluster.settings.cluster_kind import why_no_kind
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.ports import with_ports
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec
from k8slite.cluster.settings.up_options import Use, options_with
from k8slite.cluster.state.layout import Layout, locate
from raftkv.base.cli.colour import colour
from raftkv.base.words import pluralize

if TYPE_CHECKING:
    from k8slite.cluster.launcher.start import Started
    from k8slite.cluster.options.files import Config

UP: Final = """\
Start a highly available cluster on this machine, and wait until it is ready. Without --detach it
runs until Ctrl-C. It fails and recovers as a kubeadm cluster does, unless you pass --fast.

An existing cluster restarts with its data and its original flags, which you need not repeat. To
change it, use --publish to add ports, --mount to add mounts (the nodes reboot), or --config to
apply new sizes, ports, mounts, registry mirrors and node settings. These also work while the
cluster is running. So do new values of --election-timeout, --heartbeat-interval and
--quota-backend-bytes, for which one store member restarts at a time. With --upstream, a new
--upstream-dir upgrades one control plane at a time.
"""
START: Final = """\
Start a cluster that was stopped, or that went down with the machine. It keeps its data and flags.
"""
EXAMPLES: Final = """\
examples:
  k8slite up --detach                              3 control planes, 2 nodes
  k8slite up --detach --control-planes 1 --nodes 0 an API server without nodes
  k8slite up --detach --name lab --fast            another cluster, which recovers in seconds
  k8slite up --detach --publish 8080:30080         a node port at localhost:8080
  k8slite up --detach --mount ./site:/srv/site     a directory for hostPath volumes
  k8slite up --detach --config cluster.yaml        from a k8slite or kind config file
"""
USUAL_FLAGS: Final = (
    "--name", "--detach", "--config", "--control-planes", "--nodes", "--zones", "--fast",
    "--api-only", "--upstream", "--runtime", "--port", "--publish", "--mount", "--load-image",
)  # fmt: skip
"""The flags in `--help`. Only `--help-all` has the others."""
SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
LEFT_OPEN: Final = (("runtime", "auto"), ("proxy", "auto"), ("port", 0))
"""The values that leave a choice to k8slite, and so fit any cluster."""


def add_commands(commands: Any) -> None:
    up = add_command(commands, "up", "create and start a cluster", _up, UP)
    up.add_argument("--name", help=f"name of the cluster (default: {DEFAULT_NAME})")
    up.epilog = EXAMPLES
    add_flags(up)
    up.add_argument(
        "--no-restart",
        action="store_true",
        help="in a running cluster, save the new store settings or programs, but let each "
        "component keep its old ones until `k8slite restart`",
    )
    up.shorten_help(flags=USUAL_FLAGS)
    start = add_name(add_command(commands, "start", "start a stopped cluster", _start, START))
    mode = start.add_mutually_exclusive_group()
    mode.add_argument(
        "--attach", action="store_true", help="run in the foreground; Ctrl-C stops the cluster"
    )
    mode.add_argument(
        "--detach", action="store_true", help="return when the cluster is ready (default)"
    )


def _up(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.host.file_systems import why_full
    from k8slite.cluster.launcher import start as starting

    started = time.monotonic()
    attached = not arguments.detach
    restart = not vars(arguments).pop("no_restart", False)  # it is no option of the cluster
    config = None
    flags = dict(vars(arguments))
    if arguments.config is not None:
        arguments, config = _with_file(arguments)
    if problem := why_no_kind(flags):
        raise InvalidSpec(problem)
    name = arguments.name = DEFAULT_NAME if arguments.name is None else arguments.name
    layout = locate(name, arguments.dir)
    _await_stop(name, layout)
    changes = (config, *(getattr(arguments, option) for option in options_with(Use.CHANGES)))
    is_change = layout.exists() and any(each is not None for each in changes)
    if outdated := running_code.why_outdated(layout):
        raise CommandFailed(outdated)
    if layout.is_running() and not (is_change or _isolates(arguments, layout)):
        raise CommandFailed(starting.running_already(name))
    with _explained(config, flags):
        if layout.exists():
            has_file = config is not None
            return _up_again(arguments, layout, started, has_file=has_file, restart=restart)
        if why := why_full(layout.root):  # or it would seem that this machine cannot run pods
            raise CommandFailed(why)
        spec, notice = new_spec(arguments, layout.root)
    if notice:
        _tell(f"note: {notice}")
    return _run(name, layout, spec, attached=attached, started=started)


def _isolates(arguments: argparse.Namespace, layout: Layout) -> bool:
    """Whether the flags ask to isolate the nodes of an existing cluster."""
    is_asked = bool(arguments.isolated_nodes) and layout.exists()
    return is_asked and not layout.read()[0].isolated_nodes


def _with_file(arguments: argparse.Namespace) -> tuple[argparse.Namespace, Config]:
    """The flags, completed from the file of --config. Raises InvalidSpec."""
    from k8slite.cluster.options.files import merged, read_config

    config = read_config(arguments.config, arguments.name or "")
    for note in config.notes:
        _tell(f"note: {note}")
    given = {option: value for option, value in vars(arguments).items() if value is not None}
    name = given.pop("name", config.name or None)
    del given["config"], given["run"]
    return parse_options(name, merged(config.options, given)), config


@contextlib.contextmanager
def _explained(config: Config | None, flags: dict[str, Any]) -> Iterator[None]:
    from k8slite.cluster.host.capabilities import UnsupportedOption

    try:
        with config.located(flags) if config else contextlib.nullcontext():
            yield
    except UnsupportedOption as error:
        raise CommandFailed(str(error)) from error


def _up_again(
    arguments: argparse.Namespace, layout: Layout, started: float, *, has_file: bool, restart: bool
) -> int:
    """Start or change a cluster that exists."""
    from k8slite.cli import reconfigure

    spec, place = layout.read()
    is_running = layout.is_running()
    name = arguments.name
    attached = not arguments.detach
    now = spec if is_running else _moved(arguments, spec)
    if has_file:
        wanted = reconfigure.wanted_spec(arguments, layout, now, place)
    else:
        _check_same(arguments, now, place)
        wanted = _with_ports(now, arguments.publish or "", arguments.host_loopback_ports)
        wanted = _switched_on(arguments, wanted)
        given = given_options(arguments)
        wanted = with_added_mounts(wanted, arguments.mount or "")
        wanted = attrs.evolve(wanted, **{name: given[name] for name in ROLLING if name in given})
    if spec.upstream:
        reconfigure.check_programs(layout, now, wanted)
    if is_running:
        return _change(layout, now, wanted, restart=restart)
    if has_file:
        reconfigure.check_whole(now, wanted, is_running=False)
    now = attrs.evolve(with_rolling_of(now, wanted), mount=wanted.mount)
    # The ports change first, since a former one may be taken now.
    if (now := with_ports_of(now, wanted)) != spec:
        try:
            with held(published(now)):
                layout.write(now, place)
        except PortTaken as error:
            raise CommandFailed(str(error)) from error
    then = partial(reconfigure.apply, layout, wanted) if has_file else None
    with reconfigure.starting_changed(layout, spec):
        return _run(name, layout, None, attached=attached, started=started, then=then)


def _with_ports(spec: ClusterSpec, added: str, loopback: str | None) -> ClusterSpec:
    """Add the ports of --publish, and set those of --host-loopback-ports. Raises InvalidSpec."""
    if loopback is not None:
        spec = attrs.evolve(spec, host_loopback_ports=loopback)
    elif not added:
        return spec
    from k8slite.cluster.options.settling import settled

    try:
        ports = with_ports(spec.publish, added)
    except ValueError as error:
        raise InvalidSpec(f"--publish: {error}") from None
    return settled(attrs.evolve(spec, publish=ports))


def _change(layout: Layout, spec: ClusterSpec, wanted: ClusterSpec, *, restart: bool) -> int:
    from k8slite.cli import reconfigure

    has_changed = reconfigure.apply(layout, wanted, restart=restart)
    _print_ports(layout.read()[0])
    print(f"Cluster {spec.name!r} is {'changed' if has_changed else 'running as asked already'}.")
    print(f"export KUBECONFIG={shlex.quote(str(layout.kubeconfig))}")
    return 0


def _start(arguments: argparse.Namespace) -> int:
    started = time.monotonic()
    layout = existing(arguments.name)
    _await_stop(arguments.name, layout)
    return _run(arguments.name, layout, None, attached=arguments.attach, started=started)


def _await_stop(name: str, layout: Layout) -> None:
    from k8slite.cluster.launcher import start as starting

    if layout.is_stopping():
        _tell(f"cluster {name!r} is stopping: waiting until it has stopped")
        try:
            starting.wait_while_stopping(name, layout)
        except starting.CannotStart as error:
            raise CommandFailed(str(error)) from error


# --- the requested cluster -----------------------------------------------------------------------


def _moved(arguments: argparse.Namespace, spec: ClusterSpec) -> ClusterSpec:
    """Apply switches such as --metrics, --node-cidr and etcd's flags to a stopped cluster.

    The machine's routes change, members of etcd come and go, and certificates expire. The start
    checks that it is still the same etcd. Raises InvalidSpec.
    """
    spec = attrs.evolve(spec, node_cidr=arguments.node_cidr or spec.node_cidr)
    spec = _switched_on(arguments, spec)
    store, _, servers = (arguments.store or "").partition("=")
    if not spec.backend.has_etcd_options or store not in ("", spec.store):
        return spec
    spec = attrs.evolve(
        spec,
        etcd_servers=servers or spec.etcd_servers,
        etcd_cafile=absolute(arguments.etcd_cafile) or spec.etcd_cafile,
        etcd_certfile=absolute(arguments.etcd_certfile) or spec.etcd_certfile,
        etcd_keyfile=absolute(arguments.etcd_keyfile) or spec.etcd_keyfile,
        etcd_compaction_interval=(
            arguments.etcd_compaction_interval or spec.etcd_compaction_interval
        ),
    )
    check_store(spec)
    return spec


def _switched_on(arguments: argparse.Namespace, spec: ClusterSpec) -> ClusterSpec:
    """Apply the switches that an existing cluster can gain but not lose."""
    is_isolated = spec.isolated_nodes or (bool(arguments.isolated_nodes) and spec.bridged)
    return attrs.evolve(
        spec,
        metrics=arguments.metrics or spec.metrics,
        isolated_nodes=is_isolated,
        ipvs_strict_arp=arguments.ipvs_strict_arp or spec.ipvs_strict_arp,
    )


def _check_same(arguments: argparse.Namespace, spec: ClusterSpec, place: Place) -> None:
    """Refuse flags that would change an existing cluster. Raises CommandFailed."""
    stored = {"runtime": spec.runtime_flag, "store": spec.kept_in, "port": place.port}
    stored["allow_egress"] = spec.allow_egress or "all"
    for option, given in given_options(arguments).items():
        flag = flag_of(option)
        is_now = stored.get(option, getattr(spec, option))
        is_changeable = option in options_with(Use.CHANGES_BY_FLAG)
        may_change = spec.upstream if option == "upstream_dir" else is_changeable
        if option == "isolated_nodes" and given and spec.bridged:
            continue  # `refuse_unchangeable` says that the cluster must stop for this
        if given != is_now and not may_change and (option, given) not in LEFT_OPEN:
            is_now = spec.shown.kept_in if option == "store" else is_now
            has = f"with {flag}" if is_now is True else f"with {flag} {is_now}"
            if is_now is False or is_now == "":
                has = f"without {flag}"
            raise CommandFailed(
                f"cluster {arguments.name!r} exists already, {has}: start it without this flag, or "
                f"delete it and its data first with `k8slite down --name {arguments.name}`"
            )


# --- start ---------------------------------------------------------------------------------------


def _run(
    name: str,
    layout: Layout,
    new: ClusterSpec | None,
    *,
    attached: bool,
    started: float,
    then: Callable[[], object] | None = None,
) -> int:
    """Start the cluster `new`, or the existing one if that is None, and return the exit code.

    `then` is called once it is ready. If `attached`, this returns only when the cluster ends.
    """
    from k8slite.cluster.host.capabilities import why_no_pods
    from k8slite.cluster.launcher import start as starting

    with _Interrupts() as interrupts:
        try:
            cluster = starting.start(name, layout, new)
            with interrupts.raised():
                notices = cluster.wait_ready(_print_step)
                if then is not None:
                    then()
        except KeyboardInterrupt:
            _print_note(cluster.stop())
            fate = "not made" if cluster.made else "stopped"
            _tell(f"interrupted; cluster {name!r} is {fate}")
            return 130
        except starting.CannotStart as error:
            raise CommandFailed(str(error)) from error
        if not attached:
            cluster.detach()
        spec, _ = layout.read()
        if not new and spec.runtime == "none" and spec.node_numbers:
            _tell(f"note: {why_no_pods(layout.root)}")
        for note in () if new else notes_on_files(spec):
            _tell(f"note: {note}")
        _print_ready(name, spec, layout, time.monotonic() - started, notices)
        if not attached:
            return 0
        print("Press Ctrl-C to stop it.", flush=True)
        return _stay(cluster, interrupts)


def _stay(cluster: Started, interrupts: _Interrupts) -> int:
    """Wait for Ctrl-C or SIGTERM, then stop the cluster. Raises CommandFailed if it ends first."""
    try:
        with interrupts.raised():
            running_code.pin(cluster.layout)
            cluster.wait_end()
    except KeyboardInterrupt:
        _tell(f"\nstopping cluster {cluster.name!r} ...")
        _print_note(cluster.stop())
        print(
            f"Cluster {cluster.name!r} is stopped. `k8slite start` continues with its data, "
            "`k8slite down` deletes it."
        )
        return 0
    raise CommandFailed(
        f"cluster {cluster.name!r} was stopped or has failed: see k8slite logs supervisor"
    )


def _print_step(seconds: float, step: str) -> None:
    stamp = colour(f"{seconds:5.2f} s", "dim", sys.stderr)
    _tell(f"  {stamp}  {step}")


def _print_note(note: str) -> None:
    if note:
        _tell(note)


def _tell(words: str) -> None:
    with contextlib.suppress(BrokenPipeError):  # nobody looks; the cluster is wanted all the same
        sys.stderr.write(f"{words}\n")


def _print_ports(spec: ClusterSpec) -> None:
    for port in published(spec):
        _tell(f"published: {port.listener} -> {target_of(port, spec)}")


def _print_ready(
    name: str, spec: ClusterSpec, layout: Layout, seconds: float, notices: list[str]
) -> None:
    for notice in notices:
        warning = colour("warning", "yellow", sys.stderr)
        _tell(f"{warning}: {notice}; the cluster works without it")
    _print_ports(spec)
    what = f"{pluralize(spec.control_planes, 'control plane')}, {pluralize(spec.nodes, 'node')}"
    what += f", {pods_of(spec)}, {spec.proxy} proxy"
    what += f", {distribution_of(spec).programs() or spec.kind}"
    if spec.endpoint:
        what += f", endpoint {spec.endpoint}"
    if spec.api_only:
        what = f"{pluralize(spec.control_planes, 'API server')} without controllers"
    done = colour(f"Cluster {name!r} is ready", "green")
    print(f"{done} after {seconds:.2f} s: {what}.")
    print(f"export KUBECONFIG={shlex.quote(str(layout.kubeconfig))}", flush=True)
    if spec.disable_default_cni:
        _tell(add_on_note(layout))


class _Interrupts:
    """Lets Ctrl-C and the like interrupt only where nothing is left half done."""

    def __init__(self) -> None:
        self._came = False
        self._may_raise = False
        self._before: list[Any] = []

    def __enter__(self) -> _Interrupts:
        self._before = [signal.signal(number, self._handle) for number in SIGNALS]
        return self

    def __exit__(self, *_: object) -> None:
        for number, before in zip(SIGNALS, self._before, strict=True):
            signal.signal(number, before)

    def _handle(self, number: int, frame: FrameType | None) -> None:
        self._came = True
        if self._may_raise:
            self._may_raise = False  # the first one is enough
            raise KeyboardInterrupt

    @contextlib.contextmanager
    def raised(self) -> Iterator[None]:
        """Allow KeyboardInterrupt within the block, raising it at once if one is pending."""
        if self._came:
            raise KeyboardInterrupt
        self._may_raise = True
        try:
            yield
        finally:
            self._may_raise = False
