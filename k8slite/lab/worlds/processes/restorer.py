"""Restores a trash entry in a running cluster: it looks, plans, acts, and checks the result.

The entry stays as it is, and each step can be repeated. So repeating the command finishes an
interrupted restore.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, PODS, Kind
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.control_socket import control
from k8slite.cluster.host.user_namespace import as_root
from k8slite.cluster.trash import Entry, Keeper, Trash, remove_staged, run_utility
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.pods.kubelet_requests import ForgetBackOff, kubelet_socket
from k8slite.lab.injection.processes.pods.processes import ProcessTable
from k8slite.lab.objects import restore_plan, restoring
from k8slite.lab.objects.client import ManifestRefused, ObjectClient
from k8slite.lab.objects.impact import CLAIM
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.restore_plan import (
    Cluster,
    Contents,
    Create,
    Fill,
    NewClaim,
    Outcome,
    Plan,
    Restored,
    key_of,
)
from k8slite.lab.objects.states import why_not_started
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.world import CannotInject, WorldError
from k8slite.lab.worlds.processes import restored_files as files
from k8slite.lab.worlds.processes.world import ProcessWorld, open_process_world
from raftkv.base.atomic_files import write_file
from raftkv.base.starvation import stretched

REQUEST_SECONDS: Final = 30.0
RESTART_SECONDS: Final = 15.0
ENDED: Final = "it has ended"
POLL_SECONDS: Final = 0.05
CLAIMS_AND_PODS: Final = (PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, PODS)
OTHER_KINDS: Final = (
    "nodes", "serviceaccounts", "replicationcontrollers", "deployments.apps", "statefulsets.apps",
    "replicasets.apps", "daemonsets.apps", "cronjobs.batch",
)  # fmt: skip
FAILURES: Final = (ManifestRefused, CannotInject, OSError, *REQUEST_ERRORS)


def restore(
    trash: Trash,
    entry: Entry,
    tell: Callable[[Restored], None],
    *,
    volumes_only: bool = False,
    replaces: bool = False,
) -> None:
    """Restore an entry, and `tell` each result. Raises WorldError and OSError.

    With `replaces`, the newer files on a volume go to the trash to make room.
    """
    try:
        objects = trash.objects_of(entry)
    except OSError as error:
        raise WorldError(f"{error}: copy out its files with --to DIR") from None

    async def main() -> None:
        async with world.open_api(2) as client:
            restorer = _Restorer(trash, world, client, tell, replaces)
            try:
                cluster = await restorer.survey(entry, objects)
            except (trio.TooSlowError, *REQUEST_ERRORS) as error:
                reason = str(error) or "the API server does not answer"
                raise WorldError(f"nothing was restored: {reason}") from None
            options = {"replaces": replaces, "volumes_only": volumes_only}
            await restorer.carry_out(restore_plan.plan(entry, objects, cluster, **options))

    with trash.staging(), open_process_world(trash.layout) as world:
        trio.run(main)


def export(
    trash: Trash,
    entry: Entry,
    tell: Callable[[Restored], None],
    *,
    directory: Path,
    volumes_only: bool = False,
) -> None:
    """Copy an entry, which may be damaged, to a new directory that only the user can read.

    The directory appears when it is complete. Raises OSError.
    """
    draft = directory.with_name(f".{directory.name}.{entry.id}.partial")
    as_root(partial(run_utility, "rm", "-rf", "--one-file-system", draft))
    draft.mkdir(mode=0o700, parents=True)
    try:
        results = list(_export_volumes(entry, draft, directory))
        if (entry.objects or (entry.directory / "objects").exists()) and not volumes_only:
            results.append(_export_objects(trash, entry, draft, directory))
        draft.rename(directory)
    finally:
        as_root(partial(run_utility, "rm", "-rf", "--one-file-system", draft))
    for result in results:
        tell(result)


def _export_volumes(entry: Entry, draft: Path, directory: Path) -> Iterator[Restored]:
    for volume in entry.volumes:
        origin = volume.origin
        name = "_".join(filter(None, (origin.kind, origin.namespace, origin.pod, origin.name)))
        if (draft / name).exists():
            name += f"_{volume.files.parent.name}"
        copy = "cp", "-R", "--no-target-directory", "--preserve=timestamps,links"
        as_root(partial(run_utility, *copy, volume.files, draft / name))
        yield Restored(str(origin), Outcome.RESTORED, f"in {directory / name}")


def _export_objects(trash: Trash, entry: Entry, draft: Path, directory: Path) -> Restored:
    try:
        objects = trash.objects_of(entry)
    except OSError as error:
        return Restored("objects", Outcome.FAILED, str(error))
    wanted = [obj for obj in objects if not restoring.is_derived(obj)]
    manifests = list(map(restoring.manifest_of, restoring.in_order(wanted)))
    document = {"apiVersion": "v1", "kind": "List", "items": manifests}
    write_file(draft / "objects.json", json.dumps(document, indent=2).encode(), 0o600)
    return Restored("objects", Outcome.RESTORED, f"in {directory / 'objects.json'}")


@attrs.define
class _Restorer:
    _trash: Trash
    _world: ProcessWorld
    _client: Client
    _tell: Callable[[Restored], None]
    _replaces: bool
    _failed: set[str] = attrs.Factory(set)
    """The names of the volumes and objects that could not be restored."""

    async def survey(self, entry: Entry, objects: Sequence[Obj]) -> Cluster:
        """Collect all that the plan depends on."""
        cluster = await self._read(*CLAIMS_AND_PODS, *(KIND[name] for name in OTHER_KINDS))
        contents = {}
        for number, kept in enumerate(restore_plan.volumes_of(entry, objects, cluster)):
            first = restore_plan.new_directory(entry, number, cluster.layout)
            directories = {kept.files, first, *first.parent.glob(f"{first.name}-*")}
            if place := restore_plan.present_place(kept.origin, cluster):
                directories.add(place.directory)
            for directory in directories:
                compare = partial(files.contents_of, self._trash, kept.files, directory)
                contents[kept.files, directory] = await trio.to_thread.run_sync(compare)
        mount_points = (path for _, path in contents if files.is_mount_point(self._trash, path))
        return attrs.evolve(cluster, contents=contents, mount_points=frozenset(mount_points))

    async def _read(self, *kinds: Kind) -> Cluster:
        objects = []
        for kind in kinds:
            header = {"apiVersion": kind.api_version, "kind": kind.kind}
            with _in_time():
                objects += [header | obj for obj in (await self._client.list(kind)).items]
        return Cluster(self._trash.layout, objects)

    async def carry_out(self, plan: Plan) -> None:
        for step in plan.namespaces:
            await self._create(step)
        await self._fill([step for step in plan.volumes if isinstance(step, Fill)])
        for volume in plan.volumes:
            if isinstance(volume, NewClaim):
                with self._reporting(volume.result.name):
                    await self._add_claim(volume)
            elif isinstance(volume, Restored):
                self._report(volume)
        for obj in plan.objects:
            if isinstance(obj, Create):
                await self._create(obj)
            else:
                self._report(obj)
        steps = [step for step in (*plan.namespaces, *plan.objects) if isinstance(step, Create)]
        await self._finish([step.old for step in steps], plan.claims)

    def _report(self, result: Restored) -> None:
        if result.outcome is Outcome.FAILED:
            self._failed.add(result.name)
        self._tell(result)

    @contextlib.contextmanager
    def _reporting(self, *names: str) -> Iterator[None]:
        """Report an error, so that the other volumes and objects are still restored."""
        try:
            yield
        except (trio.TooSlowError, *FAILURES) as error:
            for name in names:
                reason = str(error).removeprefix(f"{name}: ") or "the cluster does not answer"
                self._report(Restored(name, Outcome.FAILED, reason))

    # Volumes

    async def _fill(self, fills: Sequence[Fill]) -> None:
        """Fill volumes together, since a pod must not start on only some of the entry's volumes."""
        for fill in (fill for fill in fills if not fill.is_needed):
            self._report(fill.result)
        if not (needed := [fill for fill in fills if fill.is_needed]):
            return
        results = []
        with self._reporting(*(fill.result.name for fill in needed)), ExitStack() as tidy:
            for fill in needed:
                place = files.staging_place(self._trash, fill.destination.directory)
                remove_staged(place)
                tidy.callback(remove_staged, place)
            copies = [await self._stage(fill) for fill in needed]
            keeper = Keeper(self._trash, "restore")
            async with contextlib.AsyncExitStack() as stack:
                pods = await self._stop_users(needed, stack)
                for fill, copy in zip(needed, copies, strict=True):
                    with self._reporting(fill.result.name):
                        results.append((fill, await self._put(fill, copy, keeper)))
                # A pod that has started meanwhile still has the replaced directory open.
                pods += await self._stop_users(needed, stack, pods)
            problems = await self._restart(pods)
            for fill, result in results:
                users = (pod for pod in pods if restore_plan.volume_names(pod, fill.destination))
                note = _describe_restart({label_of(pod): problems[meta.uid(pod)] for pod in users})
                self._report(attrs.evolve(result, note=note or result.note))

    async def _restart(self, pods: Sequence[Obj]) -> dict[str, str]:
        """Start the pods without a crash back-off. Returns why each is not running, by UID."""
        problems = dict.fromkeys(map(meta.uid, pods), "its node does not answer")
        with trio.move_on_after(stretched(RESTART_SECONDS)):
            while waiting := [pod for pod in pods if problems[meta.uid(pod)] not in ("", ENDED)]:
                for pod in waiting:
                    with contextlib.suppress(control.NotRunning, control.Refused, *REQUEST_ERRORS):
                        problems[meta.uid(pod)] = await self._why_not_running(pod)
                await trio.sleep(4 * POLL_SECONDS)
        return problems

    async def _why_not_running(self, pod: Obj) -> str:
        # The kubelet may count the crash only now, so one reset would not be enough.
        kubelet = kubelet_socket(self._trash.layout, pod["spec"]["nodeName"])
        await control.request(kubelet, ForgetBackOff(meta.uid(pod)))
        listed = await self._client.list(PODS, meta.namespace(pod))
        now = next((each for each in listed.items if meta.uid(each) == meta.uid(pod)), None)
        if now is None or now["status"].get("phase") in ("Succeeded", "Failed"):
            return ENDED
        states = [each["state"] for each in now["status"].get("containerStatuses", ())]
        if states and all("running" in state for state in states) and self._has_processes(now):
            return ""
        return why_not_started(now) or "its containers are starting"

    def _has_processes(self, pod: Obj) -> bool:
        info = PodInfo(meta.namespace(pod), meta.name(pod), pod["spec"]["nodeName"], obj=pod)
        return ProcessTable(self._trash.layout.nodes, self._world.spec.runtime).has_processes(info)

    async def _stage(self, step: Fill | NewClaim) -> Path:
        return await _in_thread(files.stage, self._trash, step.kept, step.destination.directory)

    async def _put(self, fill: Fill, copy: Path, keeper: Keeper) -> Restored:
        place = fill.destination
        await self._require_mounted(fill)
        put = partial(files.put, self._trash, copy, place, keeper, replaces=self._replaces)
        result = fill.result
        if await _in_thread(put):
            detail = f"{result.detail}; its newer files are in trash entry {keeper.id}"
            result = attrs.evolve(result, detail=detail)
        await self._require_mounted(fill)
        return result

    async def _require_mounted(self, fill: Fill) -> None:
        """Raise OSError unless a pod with the volume's name would mount the filled directory."""
        cluster = await self._read(*CLAIMS_AND_PODS, KIND["nodes"])
        if restore_plan.present_place(fill.destination, cluster) != fill.destination:
            raise OSError("it was deleted or replaced meanwhile: repeat the command")

    async def _stop_users(
        self, fills: Sequence[Fill], stack: contextlib.AsyncExitStack, stopped: Sequence[Obj] = ()
    ) -> list[Obj]:
        """Keep down the containers that use these volumes, until the stack or this process ends."""
        if not self._world.spec.runs_pods:
            return []
        cluster = await self._read(PODS)
        users = {meta.uid(p): p for fill in fills for p in cluster.users_of(fill.destination)}
        pods = [pod for uid, pod in users.items() if uid not in map(meta.uid, stopped)]
        for pod in pods:
            for fill in fills:
                # A process cannot end while its disk hangs.
                files.disk_of(self._trash, fill.destination.directory).heal()
            await stack.enter_async_context(self._killed(pod))
        return pods

    @contextlib.asynccontextmanager
    async def _killed(self, pod: Obj) -> AsyncIterator[None]:
        """Kill a pod's containers. Unlike deleting or scaling, that keeps all of its volumes."""
        fault = parse_step({"kill": {"target": f"pod:{meta.key(pod)}", "for": "inf"}})
        injection = await self._world.inject(fault, 0)
        try:
            with trio.move_on_after(stretched(REQUEST_SECONDS)) as waiting:
                while self._has_processes(pod):
                    await trio.sleep(POLL_SECONDS)
            if waiting.cancelled_caught:
                raise OSError(f"the containers of {label_of(pod)} do not stop")
            yield
        finally:
            await self._world.heal(injection)

    async def _add_claim(self, step: NewClaim) -> None:
        place = step.destination
        contents = await _in_thread(
            files.contents_of, self._trash, step.kept.files, place.directory
        )
        if contents is not Contents.SAME:
            copy = await self._stage(step)
            keeper = Keeper(self._trash, "restore")
            await _in_thread(partial(files.put, self._trash, copy, place, keeper, replaces=False))
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": place.namespace}}
        for manifest in (namespace, *step.manifests):
            with _in_time():
                await ObjectClient(self._client).create(manifest, restoring.MANAGER)
        with trio.move_on_after(stretched(REQUEST_SECONDS)):
            while True:
                cluster = await self._read(PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES)
                claim = cluster.find(CLAIM, key_of(place))
                if not claim or cluster.directory_of(claim) != place.directory:
                    break
                if claim["status"].get("phase") == "Bound":
                    self._report(step.result)
                    return
                await trio.sleep(POLL_SECONDS)
        raise OSError(
            f"claim {key_of(place)} is not bound to {place.directory}: repeat the command"
        )

    # Objects

    async def _create(self, step: Create) -> None:
        name = label_of(step.old)
        with self._reporting(name):
            if step.needs:
                await self._require_claims(step)
            with _in_time():
                await ObjectClient(self._client).create(step.manifest, restoring.MANAGER)

    async def _require_claims(self, step: Create) -> None:
        """Raise OSError if a workload would start without its files."""
        cluster = await self._read(PERSISTENT_VOLUME_CLAIMS)
        for key in sorted(step.needs):
            claim = cluster.find(CLAIM, key)
            if f"claim {key}" in self._failed or not claim or meta.deleting(claim):
                raise OSError(f"its claim {key} was not restored: repeat the command")

    async def _finish(self, objects: Sequence[Obj], claims: Sequence[Obj]) -> None:
        """Give the restored objects their owners and field managers, and report each object."""
        client = ObjectClient(self._client)
        present: list[tuple[Obj, Obj | None]] = []
        for old in (obj for obj in (*objects, *claims) if label_of(obj) not in self._failed):
            with self._reporting(label_of(old)), _in_time():
                present.append((old, await client.named(old)))
        uids = {
            meta.uid(old): meta.uid(new)
            for old, new in present
            if new and restoring.is_same(new, old)
        }
        for old, new in present:
            result = Restored(label_of(old), Outcome.SKIPPED, "an object with this name exists")
            with self._reporting(result.name):
                if not new or meta.deleting(new):
                    detail = "an object with this name is being deleted: repeat the command later"
                    result = Restored(result.name, Outcome.FAILED, detail)
                elif meta.uid(old) in uids and restoring.is_unfinished(new):
                    with _in_time():
                        if owners := restoring.owners_of(old, uids):
                            await client.set_owners(new, owners)
                        await client.change_managers(new, partial(restoring.managers_of, old))
                    result = Restored(result.name, Outcome.RESTORED)
                if old not in claims:  # those are reported with their files
                    self._report(result)


def _describe_restart(problems: Mapping[str, str]) -> str:
    """`problems` says why each pod is not running, or has "" if it is."""
    running = [name for name, problem in problems.items() if not problem]
    parts = [f"restarted the containers of {', '.join(running)}"] if running else []
    for name, problem in problems.items():
        if problem:
            parts.append(f"{name} is not running{'' if problem == ENDED else ' yet'}: {problem}")
    return "; ".join(parts)


def _in_time() -> contextlib.AbstractContextManager[trio.CancelScope]:
    return trio.fail_after(stretched(REQUEST_SECONDS))


_in_thread: Final = trio.to_thread.run_sync
