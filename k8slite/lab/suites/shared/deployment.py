"""Deploys the software of `-f` and `--setup` into a temporary cluster, for both suites."""

from __future__ import annotations

import os
import shlex
import shutil
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, by_gvk
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.fields import duration_text
from k8slite.kubelet.images.archive import architecture
from k8slite.kubelet.node import apparmor
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal import JournalWriter, Note, Record
from k8slite.lab.journal.fixes import Target
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.objects.client import ObjectClient
from k8slite.lab.objects.hooks import is_installed
from k8slite.lab.objects.manifests import RECURSIVE
from k8slite.lab.objects.startup import RBAC, WORKLOADS, list_all
from k8slite.lab.objects.templates import creators_of, of_kind, startup_seconds, templates_in
from k8slite.lab.objects.webhooks import is_configuration
from k8slite.lab.runner.applying import Applier
from k8slite.lab.runner.setup import Setup
from k8slite.lab.scenario.files import SHIPPED_PREFIX
from k8slite.lab.scenario.manifests import skip_name
from k8slite.lab.scenario.steps import Manifests, Run
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.suites.preflight.check import Check
from k8slite.lab.suites.preflight.findings import Findings, Manifest, Obstructed, title_of
from k8slite.lab.suites.preflight.host_paths import NodeFiles
from k8slite.lab.suites.preflight.nodes import Hardware
from k8slite.lab.suites.preflight.references import RESOURCES
from k8slite.lab.suites.preflight.releases import in_stages
from k8slite.lab.suites.preflight.sources import Source
from k8slite.lab.suites.preflight.supplies import namespaces_for
from k8slite.lab.suites.shared.images import image_names_in
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import World, WorldError

SETUP_SECONDS: Final = Scenario().setup_timeout
INVENTORY: Final = (
    *WORKLOADS, *RBAC, *RESOURCES.values(), "namespaces", "services", "serviceaccounts",
    "persistentvolumes", "storageclasses.storage.k8s.io", "priorityclasses.scheduling.k8s.io",
    "networkpolicies.networking.k8s.io", "apiservices.apiregistration.k8s.io",
    "customresourcedefinitions.apiextensions.k8s.io", "cronjobs.batch",
    "poddisruptionbudgets.policy",
)  # fmt: skip
CERTIFICATES: Final = "manifests/certificates.yaml"
HELM_HINT: Final = (
    "To have k8slite supply or skip what a chart assumes, pipe `helm template` to -f -"
)


def this_machine(nodes: int, zones: int, files: NodeFiles, *, may_grow: bool) -> Hardware:
    capacity = {
        "cpu": len(os.sched_getaffinity(0)),
        "memory": os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"),
        "ephemeral-storage": shutil.disk_usage("/").free,
    }
    return Hardware(
        nodes=nodes,
        zones=zones,
        may_grow=may_grow,
        architecture=architecture(),
        has_apparmor=apparmor.is_enabled(),
        files=files,
        capacity=capacity,
    )


class Deployment:
    """The checked manifests and commands. Creating it raises Obstructed."""

    def __init__(
        self,
        sources: Sequence[Source],
        commands: Sequence[str],
        services: Sequence[str],
        hardware: Hardware,
        timeout: float | None,
        proxy: str = "",
        operator_seconds: float = 0.0,
    ) -> None:
        self._sources = sources
        self._services = services
        self._proxy = proxy
        self._installed: set[str] = set()
        """The titles of the objects of `INVENTORY` that existed after the commands."""
        check = Check(sources, services, None if commands else (), proxy)
        self.nodes = check.nodes(hardware)
        self.findings = _unobstructed(check.findings(self.nodes))
        used = [meta.namespace(manifest.obj) for manifest in self._applied]
        before = namespaces_for(commands, sources[0].namespace if sources else "", used)
        self._commands = list(zip(before, commands, strict=True))
        self._early = [attrs.evolve(supply, obj=None) for some in before for supply in some]
        """The namespaces that exist before the manifests are applied."""
        pods = templates_in([manifest.obj for manifest in self._applied])
        extra = operator_seconds if self.custom_resources else 0.0
        self._seconds = timeout or SETUP_SECONDS + startup_seconds(pods) + extra

    @property
    def _applied(self) -> list[Manifest]:
        manifests = (manifest for source in self._sources for manifest in source.manifests)
        return [manifest for manifest in manifests if manifest not in self.findings.skipped]

    @property
    def manifests(self) -> Manifests:
        return Manifests(tuple(obj for stage in self.stages for obj in stage.objects))

    @property
    def custom_resources(self) -> list[Obj]:
        objects = (manifest.obj for manifest in self._applied)
        return [obj for obj in objects if not by_gvk(obj["apiVersion"], obj["kind"])]

    @property
    def pod_images(self) -> set[str]:
        """The images that pods in the manifests name."""
        pods = templates_in([manifest.obj for manifest in self._applied])
        return {container.get("image", "") for pod in pods for container in pod.containers}

    @property
    def operator_images(self) -> set[str]:
        """The texts that may tell an operator which images to run."""
        objects = [manifest.obj for manifest in self._applied]
        containers = [container for pod in templates_in(objects) for container in pod.containers]
        custom = [obj.get("spec") for obj in self.custom_resources]
        settings = [[c.get("env"), c.get("args")] for c in containers]
        settings += [[config.get("data")] for config in of_kind(objects, "ConfigMap")]
        has_operator = custom or creators_of(["pods"], objects)
        return set(image_names_in([custom, settings]) if has_operator else ())

    @property
    def stages(self) -> list[Manifests]:
        """The setup entries that apply the supplied objects and the files."""
        stages = [self._objects_of(sources) for sources in in_stages(self._sources)]
        stages[0][:0] = [*self._prerequisites, *self._certificates]
        return [Manifests(tuple(objects)) for objects in stages if objects]

    def _objects_of(self, sources: Sequence[Source]) -> list[Obj]:
        """Each replacement takes its original's place, so that webhooks see the later objects."""
        replacements = [s for s in self.findings.supplied if s.obj and s.replaces]
        manifests = (manifest for source in sources for manifest in source.manifests)
        return [
            next((s.obj for s in replacements if s.obj and s.replaces == m), m.written)
            for m in manifests
            if m not in self.findings.skipped
        ]

    def _unchanged(self, sources: Sequence[Source]) -> list[Obj]:
        manifests = (manifest for source in sources for manifest in source.manifests)
        left_out = self._left_out
        return [manifest.written for manifest in manifests if manifest not in left_out]

    def _replacements(self, sources: Sequence[Source]) -> list[Obj]:
        manifests = [manifest for source in sources for manifest in source.manifests]
        return [s.obj for s in self.findings.supplied if s.obj and s.replaces in manifests]

    @property
    def _left_out(self) -> list[Manifest]:
        """What a saved scenario skips. A webhook configuration stays, to mark its copy's place."""
        replaced = (supply.replaces for supply in self.findings.supplied if supply.replaces)
        return [*self.findings.skipped, *(m for m in replaced if not is_configuration(m.obj))]

    @property
    def _prerequisites(self) -> list[Obj]:
        """What the first stage needs: the supplied objects, and the namespaces of later stages."""
        later = [source for stage in in_stages(self._sources)[1:] for source in stage]
        added = (s for s in self.findings.supplied if s.kind != "Secret" and not s.replaces)
        supplied = (supply.obj for supply in added if supply.obj)
        return [*supplied, *of_kind(self._objects_of(later), "Namespace")]

    @property
    def _certificates(self) -> list[Obj]:
        return [s.obj for s in self.findings.supplied if s.obj and s.kind == "Secret"]

    async def deploy(
        self,
        passwords: Passwords,
        awaits_pods: bool,
        world: World,
        after_commands: Callable[[Client], Awaitable[None]] | None = None,
    ) -> None:
        """Run the commands, and apply the manifests. Raises NotReady, Obstructed and Invalid."""
        journal = JournalWriter(None, trio.current_time)
        journal.passwords = passwords
        journal.listeners.append(_say_note)
        async with world.open_api() as client:

            def setup_of(*entries: Manifests | Run) -> Setup:
                scenario = Scenario(setup=entries, setup_timeout=self._seconds)
                return Setup(scenario, world, ObjectClient(client), journal, is_for_suite=True)

            if self._commands:
                self.findings = Findings(supplied=[*self._early, *self.nodes.supplied])
            for before, command in self._commands:
                namespaces = Manifests(tuple(s.obj for s in before if s.obj))
                try:
                    await setup_of(namespaces, Run(command, float("inf"))).carry_out()
                except NotReady as error:
                    if "helm" not in command.split():
                        raise
                    raise NotReady(f"{str(error).rstrip('.')}. {HELM_HINT}") from None
            if self._commands:
                if after_commands:
                    await after_commands(client)
                try:
                    existing = await list_all(client, INVENTORY)
                except REQUEST_ERRORS as error:
                    raise WorldError(f"the cluster cannot be read: {error}") from error
                self._installed = set(map(title_of, existing))
                self._check_again(existing)
            setup = setup_of(*self.stages)
            await setup.carry_out()
            self._note_leftovers(setup.applier)
            if awaits_pods:
                await setup.finish()

    def _note_leftovers(self, applier: Applier) -> None:
        """Record the objects whose CRD no operator has created, and the silent webhooks."""
        skipped = [manifest for manifest in self._applied if manifest.written in applier.unserved]
        warnings = [
            f"{title_of(m.obj)} was skipped, because no operator has created its CRD: add the CRD "
            "with -f. This could change the verdict"
            for m in skipped
        ]
        self.findings = attrs.evolve(
            self.findings,
            skipped=[*self.findings.skipped, *skipped],
            warnings=list(dict.fromkeys([*self.findings.warnings, *warnings, *applier.warnings])),
        )

    def may_have_installed(self, target: Target) -> bool:
        """Whether an object may come from a command, rather than from an operator in the files."""
        kind = by_gvk(target.api_version, target.kind)
        if any(KIND[resource] is kind for resource in INVENTORY):
            return f"{target.kind} {target.key}" in self._installed
        return bool(self._commands)

    def _check_again(self, existing: Sequence[dict[str, Any]]) -> None:
        found = Check(self._sources, self._services, existing, self._proxy).findings(self.nodes)
        supplied = [*self._early, *found.supplied]
        self.findings = _unobstructed(attrs.evolve(found, supplied=supplied))

    def copies(self) -> dict[str, Mapping[str, Any]]:
        """Return the files that saved scenarios need, for input that cannot be read again."""
        return {
            _copy_name(number): {
                "apiVersion": "v1",
                "kind": "List",
                "items": [manifest.written for manifest in source.manifests],
            }
            for number, source in enumerate(self._sources, 1)
            if source.needs_copy
        }

    def certificate_files(self) -> dict[str, Mapping[str, Any]]:
        """Return the files with our own certificates, which must be saved without redaction."""
        files = {CERTIFICATES: self._certificates}
        for number, sources in enumerate(in_stages(self._sources)):
            files[_bundles_name(number)] = self._replacements(sources)
        return {
            name: {"apiVersion": "v1", "kind": "List", "items": objects}
            for name, objects in files.items()
            if objects
        }

    def as_fields(self, directory: Path, image_commands: Sequence[str] = ()) -> dict[str, Any]:
        """Return the fields with which a scenario in this directory deploys the same."""
        seconds = duration_text(self._seconds)

        def entry_of(command: str) -> dict[str, Any]:
            return {"run": {"command": from_directory(directory, command), "timeout": seconds}}

        setup: list[Any] = list(map(entry_of, image_commands))
        for before, command in self._commands:
            setup += [supply.obj for supply in before]
            setup.append(entry_of(command))
        # Within one entry, Namespaces and CRDs are applied first, whichever file has them.
        stages = [
            [self._reference(directory, source) for source in sources if source.manifests]
            for sources in in_stages(self._sources)
        ]
        issued = self.certificate_files()
        for number, entries in enumerate(stages):
            entries += filter(issued.__contains__, [_bundles_name(number)])
        stages[0][:0] = filter(issued.__contains__, [CERTIFICATES])
        stages[0][:0] = self._prerequisites
        setup += [entries if entries[1:] else entries[0] for entries in stages if entries]
        total = self._seconds * (len(image_commands) + len(self._commands) + 1)
        return {"setup": setup, "setupTimeout": duration_text(total)}

    def _reference(self, directory: Path, source: Source) -> Any:
        """Return the setup entry for a source."""
        copy = _copy_name(self._sources.index(source) + 1)
        path = copy if source.needs_copy else _path_from(directory, source)
        # The setup itself skips a hook that has the same name as an installed object.
        kept = set(map(skip_name, self._unchanged([source])))
        skipped = (m.written for m in source.manifests if m in self._left_out)
        names = {skip_name(o) for o in skipped if is_installed(o) or skip_name(o) not in kept}
        options = {"namespace": source.namespace, "skip": sorted(names)}
        given = {key: value for key, value in options.items() if value}
        return {"file": path, **given} if given else path


def _unobstructed(findings: Findings) -> Findings:
    if findings.obstacles:
        raise Obstructed(findings)
    return findings


def _say_note(record: Record) -> None:
    if isinstance(record, Note):
        say(record.text)


def _copy_name(number: int) -> str:
    return f"manifests/input-{number}.yaml"


def _bundles_name(stage: int) -> str:
    return f"manifests/ca-bundles-{stage + 1}.yaml"


def _path_from(directory: Path, source: Source) -> str:
    if source.name.startswith(SHIPPED_PREFIX):
        return source.name
    name = os.path.expanduser(source.name)
    path = Path(os.path.relpath(Path.cwd(), directory.resolve()), name)
    is_tree = source.is_recursive and not os.path.isfile(name) and path.name != RECURSIVE
    return str(path / RECURSIVE if is_tree else path)


def from_directory(directory: Path, command: str) -> str:
    """Rewrite a command so that it still runs here when a scenario in `directory` starts it."""
    here = os.path.relpath(Path.cwd(), directory.resolve())
    return command if here == "." else f"cd {shlex.quote(here)} && {command}"
