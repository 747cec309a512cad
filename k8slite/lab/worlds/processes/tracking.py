"""Gives a run in a user's cluster its own credentials, and later deletes what it has created."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import secrets
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import trio

from k8slite.api.encoding import yaml_codec
from k8slite.api.meta import Obj
from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.requests import Restart
from k8slite.cluster.state import creation_log, pod_audit
from k8slite.cluster.state.layout import Layout, NoSuchCluster
from k8slite.cluster.trash import CLEANUP, Keeper, Trash
from k8slite.lab.base.user_code import first_error
from k8slite.lab.injection.processes.inspection.requests import ObservePods
from k8slite.lab.injection.processes.remote import ASK_SECONDS
from k8slite.lab.objects.cleanup import Cleaner, describe_changes, describe_leftovers
from k8slite.lab.objects.cleanup_plan import Reason
from k8slite.lab.objects.ownership import Footprint, ref_of
from k8slite.lab.objects.provenance import Provenance
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.templates import of_kind
from k8slite.lab.runner.observers.sources import Tails
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes.world import RUN_CREDENTIALS, ProcessWorld, open_process_world
from raftkv.base.atomic_files import write_file
from raftkv.base.starvation import stretched

REMOVE_SECONDS: Final = 30.0
RESTART_SECONDS: Final = 60.0
SECONDS_PER_OBJECT: Final = 0.2
"""kube-controller-manager limits the request rate of its garbage collector."""
DISCOVERY_SECONDS: Final = 30.0
"""How often the garbage collector of kube-controller-manager looks for new kinds."""
COLLECTOR: Final = "garbage-collector-controller"
UNOBSERVED: Final = (
    "the cleanup kept more than usual, because the API servers did not record who changed what. "
    "That happens with --upstream and an audit policy of your own, or if their disk is full"
)


class TrackedRun:
    """One run in a user's cluster. Call `begin`, do the run inside `acting`, and call `clean`.

    `is_last` means that no other run follows, so volumes with the Retain policy and kinds that
    cannot be listed may stay.
    """

    def __init__(
        self,
        layout: Layout,
        tell: Callable[[str], None],
        manifests: Sequence[Obj] = (),
        *,
        is_last: bool,
    ) -> None:
        self.written_claims: list[Obj] = []
        """After `clean`, the claims that stay and contain data of the run."""
        self.why_unclean = ""
        """After `clean`, why the next run will find changes or objects of this one, or ""."""
        self.keeper = Keeper(Trash(layout), CLEANUP)
        self._layout = layout
        self._tell = tell
        self._manifests = manifests
        self._is_last = is_last
        self._name = secrets.token_hex(8)
        self._stack = contextlib.ExitStack()
        self.provenance = Provenance(f"{creation_log.RUNS_GROUP}:{self._name}")

    def begin(self, seconds: float = 0.0) -> None:
        """Start recording, and list the user's objects. Raises WorldError.

        It waits for `seconds` if the cluster is still recovering from an earlier run.
        """
        with contextlib.ExitStack() as stack, open_process_world(self._layout) as world:
            try:
                self._records = self._open_records(stack, world)
                self._credentials = self._write_credentials(stack)
            except (control.NotRunning, control.Refused, OSError, ValueError) as error:
                raise WorldError(f"the run's objects cannot be tracked: {error}") from error
            trio.run(self._list_older, world, max(seconds, REMOVE_SECONDS))
            self._stack = stack.pop_all()
        named = Footprint((), True, self._manifests)
        older = [obj for ref, obj in self.provenance.before.items() if named.is_named(ref)]
        if older:
            names = ", ".join(map(label_of, older))
            self._tell(f"note: the scenario's changes to existing objects will stay: {names}")

    def _open_records(
        self, stack: contextlib.ExitStack, world: ProcessWorld
    ) -> Callable[[], list[bytes]]:
        layout = self._layout
        if world.spec.upstream:
            line = control.Line(layout.socket, ObservePods())
            stack.enter_context(contextlib.closing(line))
            for server in line.answer.unaudited:
                self._tell(f"restarting {server} once, so that it records who creates each object")
                control.ask(layout.socket, Restart(server), seconds=ASK_SECONDS)
                trio.run(_wait_until_healthy, world)
            directory = pod_audit.directory_of(layout, world.spec)
            tails = Tails(directory, f"*{pod_audit.SUFFIX}", from_end=True)
            is_complete = partial(creation_log.audits_changes, layout)
        else:
            log = stack.enter_context(
                creation_log.open_log(creation_log.directory_of(layout), self._name)
            )
            tails = Tails(log.parent, log.name, from_end=False)
            is_complete = partial(os.path.exists, log)
        stack.callback(tails.close)

        def new_records() -> list[bytes]:
            self.provenance.records_changes &= is_complete()
            return tails.lines()

        return new_records

    def _write_credentials(self, stack: contextlib.ExitStack) -> Path:
        """Write the administrator's credentials with the run's groups, and return the directory."""
        from k8slite.cluster.identity import pki  # slow to import

        layout = self._layout
        temporary = tempfile.TemporaryDirectory(prefix="credentials-", dir=layout.socket.parent)
        directory = Path(stack.enter_context(temporary))
        groups = (*pki.admin.groups, creation_log.RUNS_GROUP, self.provenance.group)
        authority = pki.Authority.load_or_make(layout.pki, pki.CLUSTER_CA, "")
        authority.issue(directory, pki.admin._replace(groups=groups))
        # Only the credentials change, so that the user's contexts and default namespace still work.
        config = yaml_codec.load(layout.kubeconfig.read_bytes())
        for entry in config.get("users") or ():
            if entry["user"].items() >= _embedded(layout.pki).items():
                entry["user"] |= _embedded(directory)
        write_file(directory / "kubeconfig", json.dumps(config).encode(), 0o600)
        return directory

    @contextlib.contextmanager
    def acting(self) -> Iterator[None]:
        """Give the run's credentials to the worlds that are opened during the block."""
        token = RUN_CREDENTIALS.set({self._layout.root: self._credentials})
        try:
            yield
        finally:
            RUN_CREDENTIALS.reset(token)

    def clean(self) -> str:
        """Move the run's objects to the trash, and list what stays. Returns the problem, or ""."""
        try:
            with open_process_world(self._layout) as world:
                return trio.run(self._clean, world)
        except (WorldError, NoSuchCluster) as error:
            return str(error)
        except BaseExceptionGroup as group:
            raise first_error(group) from None

    def close(self) -> None:
        self._stack.close()

    @contextlib.asynccontextmanager
    async def _open_cleaner(self, world: ProcessWorld) -> AsyncIterator[Cleaner]:
        selection = (world.spec.controllers or "*").split(",")
        is_selected = f"-{COLLECTOR}" not in selection and bool({"*", COLLECTOR} & {*selection})
        async with world.open_api(2) as client:
            yield Cleaner(
                client,
                world.is_on_node,
                not world.spec.api_only,
                unlisted=set() if self._is_last else None,
                provenance=self.provenance,
                new_records=self._records,
                layout=self._layout,
                keeper=self.keeper,
                keeps_retained=self._is_last,
                has_collector=is_selected and not world.spec.api_only,
            )

    async def _list_older(self, world: ProcessWorld, seconds: float) -> None:
        async with self._open_cleaner(world) as cleaner:
            with trio.move_on_after(stretched(seconds)):
                self.provenance.before = await cleaner.inventory()
                return
        raise WorldError(f"cluster {world.spec.name!r} is not ready for a run: {cleaner.problem}")

    async def _clean(self, world: ProcessWorld) -> str:
        seconds = REMOVE_SECONDS + (DISCOVERY_SECONDS if world.spec.upstream else 0)
        async with self._open_cleaner(world) as cleaner:
            try:
                with trio.move_on_after(stretched(seconds)) as limit:
                    cleaner.limit = limit
                    now, plan = await cleaner.look()
                    # The manifests may have changed a workload of the user, whose pods stay.
                    named = Footprint(self.provenance.before, True, self._manifests)
                    claims = [*plan.written_claims, *named.inherited_claims(now)]
                    self.written_claims = list({ref_of(claim): claim for claim in claims}.values())
                    pods = of_kind(plan.delete, "Pod") if plan.written_claims else []
                    graces = [pod["spec"]["terminationGracePeriodSeconds"] for pod in pods]
                    limit.deadline += max(graces, default=0) + SECONDS_PER_OBJECT * len(plan.delete)
                    await cleaner.clean(now, plan)
                    return ""
            finally:
                self._report(cleaner)
        return cleaner.problem

    def _report(self, cleaner: Cleaner) -> None:
        for group, kind in sorted(cleaner.unlisted or ()):
            self._tell(f"note: kept any {kind}.{group} objects, whose conversion webhook failed")
        if not (plan := cleaner.plan):
            return
        for text in describe_leftovers(plan, self.provenance.before, str(self._layout.kubeconfig)):
            self._tell(f"note: {text}")
        reasons = {entry.reason for entry in plan.kept}
        if not plan.impact.is_observed and Reason.CHANGED in reasons:
            self._tell(f"note: {UNOBSERVED}")
        if plan.impact.changed:
            self.why_unclean = describe_changes(plan.impact)
        elif Reason.EXTERNAL in reasons:
            self.why_unclean = "the cleanup kept the volumes of another storage driver"


async def _wait_until_healthy(world: ProcessWorld) -> None:
    """Wait out a restart, so that its effects do not count against the run."""
    with trio.move_on_after(stretched(RESTART_SECONDS)):
        while True:
            if not (await world.status())["reasons"]:
                return
            await trio.sleep(0.2)


def _embedded(directory: Path) -> dict[str, str]:
    """Read the administrator's certificate and key, as the fields of a kubeconfig's user."""
    return {
        f"client-{field}-data": base64.b64encode((directory / file).read_bytes()).decode()
        for field, file in (("certificate", "admin.crt"), ("key", "admin.key"))
    }


def not_removed(cluster: str, problem: str) -> str:
    return f"the last run's objects cannot be removed from cluster {cluster}: {problem}"


@contextlib.contextmanager
def cleaning_up(layout: Layout, tell: Callable[[str], None]) -> Iterator[None]:
    """Treat the block as one run, and delete its objects however it ends. Raises WorldError."""
    name = layout.read()[0].name
    with contextlib.closing(TrackedRun(layout, tell, is_last=True)) as run:
        run.begin()
        try:
            with run.acting():
                yield
        finally:
            if problem := run.clean():
                tell(f"note: {not_removed(name, problem)}")
