"""A cluster of real processes for a test, with real kubectl, clients and faults.

    with open_processes(nodes=1) as cluster:
        config.load_kube_config(str(cluster.kubeconfig))      # or any other client
        cluster.kubectl("apply", "-f", "web.yaml")
        cluster.kill(cluster.wait_leader())
        cluster.wait_healthy()
        with cluster.partition("node-1"):
            ...

The cluster is deleted at the end of the block, also after an error. If the test process itself is
killed, the cluster stops, but its files stay: `k8slite list` shows it and `k8slite down` deletes
it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import attrs

from k8slite.cluster.control_socket.control import NotRunning, Refused
from k8slite.cluster.launcher import start, stop
from k8slite.cluster.options.reading import with_config
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.fast_help import note_fast_cluster
from k8slite.lab.faults.api_faults import user_name
from k8slite.lab.faults.api_requests import ApiRequest
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.methods import ActiveFault, BasicFaultMethods, FaultMethods
from k8slite.lab.faults.values import Fault
from k8slite.lab.injection.processes.remote import RemoteFaults, is_unknown_target, no_such_target
from k8slite.lab.targets.notation import Named, Role, TargetLike
from k8slite.lab.worlds.fixtures.api_faults import OF_PROCESSES, OperatorFault, recorded_requests
from k8slite.lab.worlds.fixtures.blocked_egress import noting_blocked_egress
from k8slite.lab.worlds.fixtures.cluster import Cluster
from k8slite.lab.worlds.fixtures.operators import Operator
from k8slite.lab.worlds.fixtures.options import plan_cluster
from raftkv.base.duration import Duration
from raftkv.base.python import module_command

HITS_SHOWN = 10
ELECTED: Final = ("raftkv", "scheduler", "controller-manager")
LEADER_SECONDS: Final = 60.0
HEALTHY_SECONDS: Final = 120.0


@attrs.frozen
class ServedCluster(Cluster, BasicFaultMethods):
    """A real or a light cluster, whose faults are injected through its control socket.

    Targets are those of the command: `raft-leader`, `apiserver-2`, `pods:default/app=web`... The
    methods raise k8slite.cluster.control_socket.control.Refused if the cluster has no such target.
    """

    _faults: RemoteFaults = attrs.field(init=False, eq=False, repr=False)
    _recorded: dict[str, None] = attrs.field(init=False, factory=dict, eq=False, repr=False)

    @_faults.default
    def _make_faults(self) -> RemoteFaults:
        return RemoteFaults(self.layout.socket)

    def leader(self, role: str = "raft") -> str | None:
        """Return the component that leads, such as "raftkv-2", or None during an election.

        The roles are "raft", "scheduler" and "controller-manager".
        """
        role = "raftkv" if role == "raft" else role
        if role not in ELECTED:
            raise ValueError(f"{role!r} has no leader: use raft, scheduler or controller-manager")
        if role == "raftkv":
            self._need_raftkv("raft-leader")
        rows = {
            name: row for name, row in self.status()["components"].items() if row["role"] == role
        }
        if not rows:
            raise Refused(f"there is no {role}-leader: this cluster has no {role}")
        # A leader that is cut off may not know yet that it has a successor.
        terms = {
            name: status.get("term") or status.get("transitions") or 0
            for name, row in rows.items()
            if (status := row["status"]).get("leading") or status.get("role") == "leader"
        }
        return max(terms, key=terms.__getitem__, default=None)

    def wait_leader(
        self, role: str = "raft", *, other_than: str = "", timeout: Duration = LEADER_SECONDS
    ) -> str:
        """Wait until a component leads, and return its name. Raises WaitFailed.

        To wait for a failover, name the former leader in `other_than`.
        """

        def poll() -> tuple[str, str]:
            leader = self.leader(role)
            if leader is None:
                return "none is elected", ""
            return f"{leader} still leads" if leader == other_than else "", leader

        return self._wait_on_status(f"a {role} leader", poll, timeout)

    def wait_healthy(self, *, timeout: Duration = HEALTHY_SECONDS) -> None:
        """Wait until the cluster is healthy, as `k8slite wait` does: no fault may be active.

        Raises WaitFailed with the reasons of `k8slite status`.
        """
        self._wait_on_status(
            "a healthy cluster", lambda: ("; ".join(self.status()["reasons"]), ""), timeout
        )

    def _wait_on_status(
        self, what: str, poll: Callable[[], tuple[str, str]], timeout: Duration
    ) -> str:
        def poll_if_running() -> tuple[str, str]:
            try:
                return poll()
            except (NotRunning, TimeoutError):
                return "the cluster does not answer", ""

        return self._wait(what, poll_if_running, timeout)

    def _need_raftkv(self, target: object) -> None:
        if not self.spec.raft_members:
            raise Refused(
                f"there is no {target}: this cluster has no raftkv. To get it, use "
                "@pytest.mark.k8slite(control_planes=3) or open_processes(control_planes=3), "
                "without another `store`"
            )

    def heal(self, target: TargetLike | None = None) -> None:
        """Undo the faults of a target, or all faults."""
        with self._refusing():
            self._faults.heal(target)

    def resume(self, target: TargetLike) -> list[str]:
        """Resume the target's paused processes, and restart any that a fault is keeping down."""
        with self._refusing():
            return self._faults.resume(target)

    def api_fault(self, perturbation: str, identity: str | Operator, **options: Any) -> ActiveFault:
        """Inject an API fault for a user, a service account ("namespace/name") or an operator.

        Given an operator, a crash, an absence, a time travel and a zombie leader also kill, restart
        or stop its process. The options are those of `k8slite chaos api`, with `seconds` for --for.
        """
        user = identity.user if isinstance(identity, Operator) else identity
        self.record_requests(user)
        active = super().api_fault(perturbation, user, **options)
        if isinstance(identity, Operator) and perturbation in OF_PROCESSES:
            return OperatorFault(self, active.injection, identity)
        return active

    def record_requests(self, identity: str) -> None:
        """Start recording an identity's requests. Injecting an API fault also does this."""
        self.request("POST", "/k8slite/requests", {"identity": identity})
        self._recorded[user_name(identity)] = None

    def api_requests(self, identity: str | Operator) -> list[ApiRequest]:
        """The recorded requests of an identity, with their effects and the faults that hit them."""
        user = identity.user if isinstance(identity, Operator) else identity
        return recorded_requests(self.layout, user)

    def diagnose(self) -> dict[str, str]:
        """Collect diagnostics by title, including the requests that API faults hit."""
        parts = super().diagnose()
        for user in self._recorded if self.layout.is_running() else ():
            if hit := [str(each) for each in self.api_requests(user) if each.faults]:
                parts[f"requests of {user} that faults have hit"] = "\n".join(hit[-HITS_SHOWN:])
        return parts

    def begin_fault(self, fault: Fault) -> Injection:
        for target in fault.targets():
            if isinstance(target, Named | Role) and target.role == "raftkv":
                self._need_raftkv(target)
        return self._faults.begin_fault(fault)

    def inspect_fault(self, id: int) -> Injection:  # noqa: A002
        return self._faults.inspect_fault(id)

    def hold_fault(self, id: int) -> None:  # noqa: A002
        self._faults.hold_fault(id)

    def adopt_fault(self, id: int) -> None:  # noqa: A002
        self._faults.adopt_fault(id)

    def end_fault(self, id: int) -> Injection:  # noqa: A002
        return self._faults.end_fault(id)

    def _inject(self, kind: str, **values: Any) -> ActiveFault:
        with self._refusing():
            return super()._inject(kind, **values)

    @contextmanager
    def _refusing(self) -> Iterator[None]:
        try:
            yield
        except Invalid as error:
            if is_unknown_target(error):
                raise InvalidArgument(no_such_target(error, self.status())) from None
            raise InvalidArgument(error.message, *error.path) from None


@attrs.frozen
class ProcessCluster(ServedCluster, FaultMethods):
    """A running cluster of real processes, with a method for each fault of `k8slite chaos`.

    The methods that change the cluster run k8slite's commands, and return when the change is
    complete. They raise CommandError with the reason if it is refused.
    """

    def scale(self, *, control_planes: int | None = None, nodes: int | None = None) -> None:
        """Add or remove control planes and nodes."""
        sizes = {"--control-planes": control_planes, "--nodes": nodes}
        self._change("scale", *(f"{flag}={n}" for flag, n in sizes.items() if n is not None))

    def remove_control_plane(self, name: str) -> None:
        """Remove a control plane, dead or alive: "control-plane-1", "raftkv-1" or "raft-leader"."""
        self._change("remove", name)

    def replace_control_plane(self, name: str) -> None:
        """Replace a control plane, dead or alive, with a new machine of the same name."""
        self._change("replace", name)

    def repair(self, *, force_new_quorum: bool = False, survivor: str = "") -> dict[str, Any]:
        """Repair the store, and return the report of `k8slite repair -o json`.

        `survivor` names the member from which a forced quorum continues, such as "raftkv-2".
        """
        flags = ["--force-new-quorum"] if force_new_quorum else []
        return self._change("repair", *flags, *([f"--survivor={survivor}"] if survivor else []))

    def _change(self, *words: str) -> dict[str, Any]:
        command = module_command("k8slite.cli.main", *words, "--name", self.name, "-o", "json")
        try:
            report: dict[str, Any] = json.loads(self._run(command))
        finally:  # Even a change that fails may have been made in part.
            object.__setattr__(self, "spec", self.layout.read()[0])
        return report


class InvalidArgument(Invalid, Refused):
    """Raised for an invalid fault argument. Like a missing target, it is also a `Refused`."""


@contextmanager
def open_processes(*, name: str = "", **options: Any) -> Iterator[ProcessCluster]:
    """Start a cluster and wait until it is ready.

    The options and their defaults are those of `k8slite up`: `control_planes=1` for
    --control-planes 1. `config`: a cluster's description. `name`: by default a unique one.
    The cluster is realistic, unless you pass `fast=True`.
    Raises InvalidSpec, and CannotStart with the message of `up` and the ends of all logs.
    """
    options = with_config(options)
    if options.get("api_only"):
        options |= {"nodes": 0, "runtime": "fake"}
    layout, spec = plan_cluster(name, options)
    cluster = ProcessCluster(spec.name, spec, layout)
    started = start.start(spec.name, layout, spec)
    try:
        try:
            started.wait_ready()
        except start.CannotStart as error:
            raise start.CannotStart(f"{error}\n{cluster.logs()}") from error
        if spec.fast:
            note_fast_cluster()
        with noting_blocked_egress(layout, spec):
            yield cluster
    finally:
        cluster.close()
        if cluster.is_kept and layout.is_running():
            started.detach()
        else:
            started.stop()
            if layout.is_ours():
                stop.delete_temporary(spec.name, layout)
