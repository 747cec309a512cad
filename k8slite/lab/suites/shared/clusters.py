"""Provides a suite's clusters, with the user's images loaded and the software deployed."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from functools import cached_property, partial
from itertools import islice
from pathlib import Path
from typing import Any, TypeVar

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import PODS, by_gvk
from k8slite.api.meta import Obj
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.host import requirements
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout, NoSuchCluster, find
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.user_code import first_error
from k8slite.lab.experiments.capacity import why_alone
from k8slite.lab.experiments.experiment import Experiment, plan
from k8slite.lab.experiments.on_processes import PLAIN_PROCESSES
from k8slite.lab.experiments.progress import say, warn
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.contents import without_collector
from k8slite.lab.journal.fixes import Target
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.secrets.passwords import LAST_APPLIED
from k8slite.lab.runner.secrets import reading_secrets
from k8slite.lab.suites.preflight.findings import Findings, Obstructed
from k8slite.lab.suites.preflight.host_paths import NodeFiles
from k8slite.lab.suites.preflight.sources import STDIN, Source, split_names
from k8slite.lab.suites.shared.components import Component, Patch, read_component
from k8slite.lab.suites.shared.contract import Needs, SuiteFlags, SuiteTest, scenario_of
from k8slite.lab.suites.shared.definitions import Definition, Id
from k8slite.lab.suites.shared.deployment import Deployment, this_machine
from k8slite.lab.suites.shared.images import SharedImages, open_shared_images
from k8slite.lab.suites.shared.overlays import definitions_of
from k8slite.lab.suites.shared.waiting import Waiter
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import World, WorldError
from k8slite.lab.worlds.processes import clusters, node_disks
from k8slite.lab.worlds.processes.tracking import cleaning_up
from k8slite.lab.worlds.processes.trash_of_runs import reporting_trash
from k8slite.lab.worlds.processes.without_containers import refusal
from k8slite.lab.worlds.processes.world import open_process_world

T = TypeVar("T")


@attrs.define(slots=False)
class SuiteClusters:
    """The user's cluster, or the temporary clusters of one command."""

    flags: SuiteFlags
    needs: Needs
    passwords: Passwords
    warnings: list[str] = attrs.Factory(list)
    """What turned out to be doubtful about the setup after its manifests were checked."""
    facts: dict[str, str] = attrs.Factory(dict)
    """What a reviewer must know about the software under test, by heading."""

    @cached_property
    def component(self) -> Component:
        """Read the patches of --fixes. Raises Invalid."""
        return read_component(self.flags.fixes) if self.flags.fixes else Component()

    @cached_property
    def _sources(self) -> list[Source]:
        flags = self.flags
        component = self.component
        names = [
            *split_names(flags.files),
            *(str(component.directory / name) for name in component.resources),
        ]
        with without_collector():
            sources = [self._read(name) for name in names]
        self.passwords.learn([m.written for source in sources for m in source.manifests])
        return sources

    @property
    def objects(self) -> list[Obj]:
        """The objects of -f, with the patches of --fixes."""
        return [manifest.written for source in self._sources for manifest in source.manifests]

    @property
    def has_piped_input(self) -> bool:
        return any(
            name == STDIN or name.startswith("/dev/") for name in split_names(self.flags.files)
        )

    @cached_property
    def _patched(self) -> tuple[list[Definition], list[Patch]]:
        manifests = [manifest for source in self._sources for manifest in source.manifests]
        return self.component.applied(definitions_of(manifests), self.flags.namespace)

    @property
    def installed_patches(self) -> list[Patch]:
        """The patches for objects that the files lack, and that --setup must therefore install."""
        return self._patched[1] if self.flags.fixes else []

    @property
    def kustomizations(self) -> list[Path]:
        manifests = (manifest for source in self._sources for manifest in source.manifests)
        return list(dict.fromkeys(each.kustomization for each in manifests if each.kustomization))

    def definitions(self, targets: Collection[Target]) -> list[Definition]:
        """Return the patched objects of -f, or those of the targets' kinds in a user's cluster."""
        if not self.flags.name:
            return self._patched[0]
        try:
            layout = clusters.find_running(self.flags.name)
            return self.in_world(layout, partial(_as_applied, targets, self.flags.namespace))
        except (WorldError, NoSuchCluster, *REQUEST_ERRORS):  # the results matter more than a patch
            return []

    @cached_property
    def deployment(self) -> Deployment | None:
        """Read and check the manifests, unless the cluster is the user's. Raises Obstructed."""
        flags = self.flags
        if flags.name:
            return None
        sources = self._sources
        is_whole = not (flags.commands or any(source.obstacles for source in sources))
        if self.installed_patches and is_whole:
            patch = self.installed_patches[0]
            raise self.component.misfit(patch, f"is for the {patch.title}, which -f lacks")
        if flags.fixes:
            patched = (definition.obj for definition in self._patched[0])
            for source in sources:
                source.change(list(islice(patched, len(source.manifests))))
        size = flags.cluster.get("nodes", 2), flags.cluster.get("zones", 1)
        files = NodeFiles.of(flags.cluster, has_setup=bool(flags.commands))
        hardware = this_machine(*size, files, may_grow=flags.may_add_nodes)
        needs = self.needs
        return Deployment(
            sources,
            flags.commands,
            needs.services,
            hardware,
            flags.setup_timeout,
            needs.proxy,
            needs.operator_seconds,
        )

    def _read(self, name: str) -> Source:
        return Source(name, self.flags.namespace, self.flags.is_recursive, report=say).read()

    @property
    def findings(self) -> Findings:
        findings = self.deployment.findings if self.deployment else Findings()
        return attrs.evolve(findings, warnings=[*findings.warnings, *self.warnings])

    @property
    def fields(self) -> dict[str, Any]:
        """The `cluster` of a scenario that runs the software."""
        if self.deployment is None:
            return {}
        return {**self.flags.cluster, "nodes": self.deployment.nodes.settings}

    def check(self) -> None:
        """Refuse bad manifests and impossible sizes. Raises Obstructed and Invalid."""
        scenario_of("flags", {"cluster": dict(self.flags.cluster)})
        scenario_of("setup", {"cluster": self.fields, "load": list(self.needs.loads)})

    def _plan(self, fields: Mapping[str, Any]) -> Experiment:
        """Choose a cluster that supports the manifests and the loads. Raises Invalid."""
        base = scenario_of("setup", {"cluster": dict(fields), "load": list(self.needs.loads)})
        if self.flags.name:
            spec = clusters.find_running(self.flags.name).read()[0]
        else:
            spec = clusters.plan_cluster(base.cluster, base.directory)
        if spec.runtime == "none":  # also for --setup commands, whose manifests are unknown
            raise refusal(spec, "--runtime process --allow-egress")
        if reason := spec.why_egress_is_open:
            raise Invalid(reason)
        if self.deployment:
            base = attrs.evolve(base, setup=(self.deployment.manifests,))
        return plan(base, name=self.flags.name or None)

    @cached_property
    def _first(self) -> Experiment:
        return self._plan(self.fields)

    @property
    def first_spec(self) -> ClusterSpec:
        """The cluster on which the tests are planned. It has all control planes."""
        return _spec_of(self._first)

    def spec_for(self, test: SuiteTest) -> ClusterSpec:
        """Plan a fresh cluster for one test."""
        fields = self.fields if test.needs_ha else {**self.fields, "controlPlanes": 1}
        return _spec_of(self._plan(fields))

    @cached_property
    def why_only_one(self) -> str:
        """Why the tests cannot each have a fresh cluster, or ""."""
        if self.flags.jobs and not self.flags.name:
            return ""
        if flag := "--setup" if self.flags.commands else self.needs.command_flag:
            return f"{flag} commands may not be safe to run on several clusters"
        return why_alone(self._first)

    def waiter(self) -> Waiter:
        return Waiter(self.flags.setup_timeout, self.passwords)

    @contextlib.contextmanager
    def open_images(self) -> Iterator[SharedImages | None]:
        """Load the archives before any cluster starts, so that a bad one is refused quickly."""
        spec = self.first_spec
        if self.deployment is None:
            yield None
            return
        if problem := requirements.why_no_start(find(spec.name), spec):
            raise WorldError(f"cluster {spec.name!r} could not be started: {problem}")
        with open_shared_images(uses_user_namespace=spec.user_namespace) as images:
            self._load_archives(images, self.deployment)
            yield images

    def check_archives(self) -> None:
        """Compare the archives with the pods' images, for --dry-run. Raises Obstructed, Invalid."""
        if self.deployment and self.flags.archives:
            with open_shared_images(uses_user_namespace=False) as images:
                self._load_archives(images, self.deployment)

    def _load_archives(self, images: SharedImages, deployment: Deployment) -> None:
        for archive in self.flags.archives:
            say(f"loading {'standard input' if archive.is_stdin else archive.path}")
            images.load(archive)
        if self.flags.archives and not self.flags.commands:
            self._check_digests(images, deployment.pod_images)
        are_known = not (self.flags.commands or deployment.custom_resources)
        self._warn_about(images, deployment.pod_images if are_known else ())

    def _check_digests(self, images: SharedImages, wanted: Collection[str]) -> None:
        """Raise Obstructed for a digest that is neither loaded nor within reach."""
        obstacles = []
        for obstacle, can_be_pulled in images.missing_digests(wanted):
            if can_be_pulled:
                self._warn(f"{obstacle.problem}, so it is pulled from its registry")
            else:
                obstacles.append(obstacle)
        if obstacles:
            raise Obstructed(attrs.evolve(self.findings, obstacles=obstacles))

    def check_operator_images(self, layout: Layout, images: SharedImages | None) -> None:
        """Warn of unused images once an operator, which may choose its own, has created pods."""
        if not (images and self.deployment and self.deployment.custom_resources):
            return
        if self.flags.archives and not self.flags.commands:
            with contextlib.suppress(*REQUEST_ERRORS):
                running = self.in_world(layout, _images_of_pods)
                self._warn_about(images, self.deployment.pod_images | running)

    def _warn_about(self, images: SharedImages, wanted: Collection[str]) -> None:
        assert self.deployment is not None
        for warning in images.warnings(wanted, self.deployment.operator_images):
            self._warn(warning)

    def _warn(self, warning: str) -> None:
        if warning not in self.warnings:
            self.warnings.append(warning)
            if not self.flags.is_dry_run:  # which lists them all in the end
                warn(warning)

    @contextlib.contextmanager
    def open(
        self, spec: ClusterSpec, images: SharedImages | None, test: SuiteTest | None = None
    ) -> Iterator[Layout]:
        """Start a cluster, or find the user's. Afterwards, remove what the suite added.

        `test` is the only test that will run on it, if that is known.
        """
        if self.flags.name:
            layout = clusters.find_running(self.flags.name)
            with (
                reporting_trash(layout, self.flags.name, say),
                cleaning_up(layout, say) if self.needs.command_flag else contextlib.nullcontext(),
            ):
                yield layout
            return
        kind = "an upstream" if spec.upstream else f"a {spec.kind}"
        say(f"starting {kind} cluster (nodes: {spec.nodes}, zones: {spec.zones})")
        audits_pods = self.needs.audits_pods
        with clusters.open_new_cluster(spec, False, say, audits_pods=audits_pods) as layout:
            if images:
                images.copy_to(layout)
            if (
                clusters.wants_disks(scenario_of(test.name, test.spec))
                if test
                else self.needs.disks
            ):
                with contextlib.suppress(clusters.NoDisks):  # the suite then plans other faults
                    clusters.switch_disks_on(layout)
                    if node_disks.may_write_to_nodes(self.objects):
                        node_disks.prepare_node_disks(spec, layout)
            yield layout

    def deploy(self, layout: Layout, title: str) -> None:
        """Run the setup in a new cluster. Raises NotReady, Obstructed and Invalid."""
        self.passwords.learn(dict(os.environ))  # commands inherit it, and may print it
        if self.deployment is None:
            return
        if layout.read()[0].runtime == "process":
            say(f"note: {PLAIN_PROCESSES}; see `k8slite doctor`")
        say(f"deploying {title}")
        try:
            patches = self.installed_patches
            patch = partial(self.component.send, patches, self.flags.namespace, self.waiter())
            deploy = partial(
                self.deployment.deploy, self.passwords, self.needs.awaits_pods, after_commands=patch
            )
            self.in_world(layout, deploy)
        except NotReady as error:
            raise NotReady(f"the setup failed: {error}") from None

    def in_world(self, layout: Layout, work: Callable[[World], Awaitable[T]]) -> T:
        """Do some work on a cluster. Its errors show no value of the cluster's Secrets."""

        async def main(world: World) -> T:
            journal = JournalWriter(None, trio.current_time)
            journal.passwords = self.passwords
            async with reading_secrets(world, journal):
                return await work(world)

        with open_process_world(layout) as world:
            try:
                return trio.run(main, world)
            except BaseExceptionGroup as group:
                raise first_error(group) from None


async def _images_of_pods(world: World) -> set[str]:
    async with world.open_api() as client:
        specs = [pod["spec"] for pod in (await client.list(PODS)).items if not why_no_target(pod)]
    containers = (c for s in specs for c in (*s.get("initContainers", ()), *s["containers"]))
    return {container["image"] for container in containers}


async def _as_applied(
    targets: Collection[Target], namespace: str, world: World
) -> list[Definition]:
    """List the built-in objects of these kinds, if possible without the server's defaults."""
    kinds = {by_gvk(target.api_version, target.kind) for target in targets}
    found = []
    async with world.open_api() as client:
        for kind in filter(None, kinds):
            for obj in (await client.list(kind, namespace or None)).items:
                obj = {"apiVersion": kind.api_version, "kind": kind.kind, **obj}
                with contextlib.suppress(KeyError, ValueError, TypeError):
                    spec = json.loads(meta.annotations(obj)[LAST_APPLIED])["spec"]
                    obj = {**obj, "spec": spec}
                # The namespace may come from `kubectl -n`, so a patch names it only if it must.
                found.append(attrs.evolve(Definition.of(obj), first=Id("", meta.name(obj))))
    return found


def _spec_of(experiment: Experiment) -> ClusterSpec:
    assert experiment.spec is not None, "suites are never simulated"
    return attrs.evolve(experiment.spec, runs_only_shipped=False)  # --setup may deploy any pod
