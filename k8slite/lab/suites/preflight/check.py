"""Finds all obstacles in a set of manifests, and decides what to supply and what to skip."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.grammar.fields import unknown
from k8slite.lab.objects.hooks import events_of, is_installed
from k8slite.lab.objects.routes import bypass_warning, routes_to
from k8slite.lab.objects.templates import REPLICATED, Template, creators_of, of_kind, templates_in
from k8slite.lab.suites.preflight import custom_kinds as custom
from k8slite.lab.suites.preflight.certificates import Certificates, remedy_for
from k8slite.lab.suites.preflight.findings import Findings, Manifest, Obstacle, title_of
from k8slite.lab.suites.preflight.jobs import selected_jobs
from k8slite.lab.suites.preflight.nodes import Hardware, Nodes, plan_nodes
from k8slite.lab.suites.preflight.policies import passes_for
from k8slite.lab.suites.preflight.references import unmet_needs
from k8slite.lab.suites.preflight.sources import RENDER, Source
from k8slite.lab.suites.preflight.supplies import lacks_provisioner, supplies_for
from k8slite.lab.suites.preflight.volumes import (
    is_remote,
    local_claim,
    stand_in_drivers,
    unmountable,
)
from k8slite.lab.workloads.http import NO_WEBSOCKETS
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.services import port_doubt

IMAGE: Final = re.compile(r"[\w\[][-\w.:/@\]]*(?<![:/])")
SERVICE_KEY: Final = re.compile(r"[-a-z0-9]+/[-a-z0-9]+")
WORKLOADS: Final = ("pods", "deployments", "statefulsets", "replicasets", "daemonsets")
FOR_WORKERS: Final = (
    "add its manifest with -f or -R. If {} is a worker that takes no requests, test it with a "
    "scenario instead (see `WebSockets and workers` in docs/testing/services.md)"
)


class Check:
    """One look at the manifests. It is repeated after the setup commands, with what they made.

    `services` must exist, and the first one gets the load, at its `:PORT` if it has one. `existing`
    are the cluster's objects, or None while commands have yet to run. The load goes through the
    Service `proxy`, if one is given.
    """

    def __init__(
        self,
        sources: Sequence[Source],
        services: Sequence[str],
        existing: Sequence[Obj] | None,
        proxy: str = "",
    ) -> None:
        self._sources = sources
        self._services = [service.partition(":")[0] for service in (*services, proxy) if service]
        self._proxy, _, self._proxy_port = proxy.partition(":")
        self._port = services[0].partition(":")[2] if services else ""
        self._is_early = existing is None
        self._existing = existing or ()
        manifests = [manifest for source in sources for manifest in source.manifests]
        self._manifests = [manifest for manifest in manifests if is_installed(manifest.obj)]
        self._other_hooks = [manifest for manifest in manifests if not is_installed(manifest.obj)]
        self._fragments = [fragment for source in sources for fragment in source.fragments]
        # As with kubectl, the last definition of an object wins.
        self._last = {_identity(manifest.obj): manifest for manifest in self._manifests}
        everything = [*self._existing, *(manifest.obj for manifest in self._last.values())]
        self._defined = custom.defined_kinds(everything)
        undefined = [m for m in self._manifests if custom.is_unknown(m.obj, self._defined)]
        self._awaited = [m for m in undefined if custom.may_be_defined_later(m.obj, everything)]
        self._unknown = [m for m in undefined if m not in self._awaited]
        self._defined |= {(custom.group_of(m.obj), m.obj["kind"]) for m in self._awaited}
        clouds = [m for m in self._manifests if lacks_provisioner(m.obj, everything)]
        remote = [m for m in self._manifests if is_remote(m.obj, everything)]
        claims = of_kind((manifest.obj for manifest in remote), "PersistentVolumeClaim")
        self._stand_ins = list(dict.fromkeys(map(local_claim, claims)))
        self._stand_ins += stand_in_drivers(everything)
        self._certificates = Certificates(self._unknown, everything)
        self._stand_ins += self._certificates.secrets
        self._skipped = [*self._unknown, *clouds, *remote]
        left_out = {_identity(manifest.obj) for manifest in self._skipped}
        self._applied = [m.obj for key, m in self._last.items() if key not in left_out]
        self._applied += [supply.obj for supply in self._stand_ins if supply.obj]
        self._objects = [*self._existing, *self._applied]
        self._known = {meta.key(obj): obj for obj in of_kind(self._objects, "Service")}
        invalid = (key for source in sources for key in source.rejected_keys("Service"))
        self._declared = dict.fromkeys([*self._known, *filter(SERVICE_KEY.fullmatch, invalid)])
        self._tested = [self._known[key] for key in self._services if key in self._known]
        self._loaded = self._known.get(self._services[0]) if services else None
        is_direct = services and not proxy
        self._bypassed = routes_to(self._services[0], everything) if is_direct else []

    def nodes(self, hardware: Hardware) -> Nodes:
        return plan_nodes(self._starting(self._applied), hardware)

    def findings(self, nodes: Nodes) -> Findings:
        obstacles = [obstacle for source in self._sources for obstacle in source.obstacles]
        obstacles += [*self._mistakes(nodes), *self._certificates.obstacles]
        expected = [
            Obstacle(m.place, f"{title_of(m.obj)} has no CRD", "add the CRD with -f")
            for m in self._awaited
        ]
        missing = (*self._missing_pods(), *self._missing_objects(), *self._missing_volumes(nodes))
        for obstacle, may_come in missing:
            (expected if may_come or self._is_early else obstacles).append(obstacle)
        supplied = [*supplies_for(self._applied, self._existing), *nodes.supplied]
        supplied += [*self._stand_ins, *self._certificates.injections(self._manifests)]
        doubt = ""
        if entry := self._known.get(self._proxy) if self._proxy else self._loaded:
            supplied += passes_for(entry, self._objects)
            port = self._proxy_port if self._proxy else self._port
            try:
                doubt = port_doubt(entry, port, templates_in(self._objects))
            except WorldError as error:
                obstacles.append(Obstacle(self._place(entry), str(error)))
        warnings = list(dict.fromkeys(filter(None, [doubt, *self._warnings()])))
        return Findings(
            obstacles,
            supplied,
            [*self._skipped, *self._other_hooks],
            warnings,
            expected,
            bypasses_routes=bool(self._bypassed),
        )

    def _starting(self, objects: Sequence[Obj]) -> list[Template]:
        """Return the workloads that must start. A DaemonSet may be meant for other nodes."""
        pods = [p for p in templates_in(objects) if p.replicas and not meta.controller_of(p.owner)]
        return [
            pod
            for pod in pods
            if pod.owner["kind"] != "DaemonSet"
            or not {"nodeSelector", "affinity"} & pod.spec.keys()
            or any(map(pod.is_behind, self._tested))
            or len(pods) == 1
        ]

    def _place(self, obj: Obj) -> str:
        fragments = (fragment for fragment in self._fragments if fragment.obj is obj)
        manifest = next(fragments, self._last.get(_identity(obj)))
        return manifest.place if manifest else "--setup"

    def _mistakes(self, nodes: Nodes) -> Iterator[Obstacle]:
        for manifest in self._unknown:
            if version := custom.intended_version(manifest.obj):
                problem = f"{manifest.obj['kind']} is not in {manifest.obj['apiVersion']!r}"
                yield Obstacle(manifest.place, problem, f"write `apiVersion: {version}`")
        for pod in self._starting(self._applied):
            place = self._place(pod.owner)
            if lack := nodes.why_no_room(pod):
                yield Obstacle(place, f"{title_of(pod.owner)} {lack[0]}", lack[1])
            for image in dict.fromkeys(container.get("image", "") for container in pod.containers):
                if not IMAGE.fullmatch(image):
                    yield Obstacle(place, f"{title_of(pod.owner)} has the image {image!r}", RENDER)

    def _missing_pods(self) -> Iterator[tuple[Obstacle, bool]]:
        """Yield why there would be nothing to test, and whether an operator may change that."""
        pods = [pod for pod in templates_in(self._objects) if pod.replicas]
        absent = [key for key in self._services if key not in self._declared]
        names = {meta.split_key(key)[1] for key in self._declared}
        elsewhere = [key for key in absent if meta.split_key(key)[1] in names]
        unexplained = [
            key for key in absent if key not in elsewhere and not self._is_rejected("Service", key)
        ]
        has_invalid_pods = any(any(source.rejected_keys(*REPLICATED)) for source in self._sources)
        empty = [s for s in self._tested if not any(pod.is_behind(s) for pod in pods)]
        needed = [
            manifest
            for manifest in self._unknown
            if custom.is_workload(manifest.obj) and not custom.intended_version(manifest.obj)
            if unexplained
            or ((empty or not pods) and not has_invalid_pods)
            or any(custom.has_pods_behind(manifest.obj, service) for service in self._tested)
        ]
        for manifest in needed:
            yield _needs_controller(manifest), False
        for key in absent:
            if key in elsewhere or (key in unexplained and (self._known or not needed)):
                may_come = self._defined or creators_of(["services"], self._objects)
                yield self._no_service(key), bool(may_come)
        if needed or any(source.rejected for source in self._sources):
            return
        if not (pods or self._services):
            yield Obstacle("", "no workload has any replicas", "add the controller with -f"), False
        for service in (service for service in empty if service is self._loaded):
            selector = ",".join(map("=".join, service["spec"].get("selector", {}).items()))
            problem = f"{title_of(service)} selects no pods ({selector or 'it has no selector'})"
            remedy = "add its workload with -f or -R, in the same namespace and with replicas"
            may_come = creators_of(WORKLOADS, self._objects)
            yield Obstacle(self._place(service), problem, remedy), bool(may_come)

    def _no_service(self, key: str) -> Obstacle:
        namespace, name = meta.split_key(key)
        problem = unknown("Service", key, self._declared)
        if f"default/{name}" in self._declared:
            return Obstacle("", problem, f"add -n {namespace} to deploy the files there")
        services = self._known.values()
        for pod in templates_in(self._objects):
            is_meant = meta.key(pod.owner) == key or not self._declared
            has_ports = any(container.get("ports") for container in pod.containers)
            is_worker = is_meant and not has_ports and not any(map(pod.is_behind, services))
            if is_worker and key == self._services[0]:
                return Obstacle("", problem, FOR_WORKERS.format(title_of(pod.owner)))
        if self._declared:
            return Obstacle("", problem, "correct the name, or add its manifest with -f or -R")
        return Obstacle("", f"{problem} The files have none.", "add its manifest with -f or -R")

    @property
    def _invalid_pods(self) -> list[Template]:
        return [Template(part.obj, {}, part.obj["spec"], 1) for part in self._fragments]

    def _missing_volumes(self, nodes: Nodes) -> Iterator[tuple[Obstacle, bool]]:
        files = nodes.hardware.files.with_software(self._applied)
        obstacles = (
            Obstacle(self._place(pod.owner), f"{title_of(pod.owner)} {problem}", remedy)
            for pod in (*self._starting(self._applied), *self._invalid_pods)
            for problem, remedy in unmountable(pod, files)
        )
        return ((obstacle, False) for obstacle in dict.fromkeys(obstacles))

    def _missing_objects(self) -> Iterator[tuple[Obstacle, bool]]:
        pods = [
            pod
            for pod in self._starting(self._objects)
            if _identity(pod.owner) in self._last or any(map(pod.is_behind, self._tested))
        ]
        pods += self._invalid_pods
        served = [o for o in self._applied if (custom.group_of(o), o["kind"]) in self._defined]
        for need in unmet_needs(pods, self._objects):
            if self._is_rejected(need.kind, need.key):
                continue
            problem = need.problem
            remedy = need.remedy
            for obj in (manifest.obj for manifest in self._unknown if need.kind == "Secret"):
                if custom.produces_secret(obj, need.key):
                    problem += f". Its {obj['kind']} needs {custom.controller_of(obj)}"
                    remedy = remedy_for(obj, need.key) if obj["kind"] == "Certificate" else remedy
            may_come = need.may_be_created(self._objects) or any(
                custom.produces_secret(obj, need.key) for obj in served
            )
            yield Obstacle(self._place(need.users[0].owner), problem, remedy), may_come

    def _is_rejected(self, kind: str, key: str) -> bool:
        """Whether the object may be in a document whose mistake is reported already."""

        def may_be(document: Any) -> bool:
            if not isinstance(document, dict):  # the file could not be read
                return kind == "Service"
            is_kind = difflib.get_close_matches(str(document.get("kind")).lower(), [kind.lower()])
            return bool(is_kind) and key.rpartition("/")[2] in str(document)

        return any(may_be(document) for source in self._sources for document in source.rejected)

    def _warnings(self) -> Iterator[str]:
        yield bypass_warning(self._bypassed)
        yield from self._certificates.warnings
        told = [route.owner for route in self._bypassed]
        yield from (custom.warning_about(m.obj) for m in self._unknown if m.obj not in told)
        for port in self._loaded["spec"].get("ports", ()) if self._loaded else ():
            if port.get("appProtocol") in ("kubernetes.io/ws", "kubernetes.io/wss"):
                yield f"port {port['port']}: {NO_WEBSOCKETS}"
        if self._loaded and self._loaded["spec"].get("clusterIP") == "None":
            yield "the Service is headless: clients that cache DNS answers may see more errors"
        yield from selected_jobs([*self._objects, *(hook.obj for hook in self._other_hooks)])
        for source in self._sources:
            yield from source.warnings
        for manifest in self._manifests:
            last = self._last[_identity(manifest.obj)]
            if last.obj != manifest.obj and events_of(last.obj) == events_of(manifest.obj):
                yield f"{title_of(last.obj)} in {last.place} replaces that in {manifest.place}"


def _needs_controller(manifest: Manifest) -> Obstacle:
    problem = f"{title_of(manifest.obj)} has no pods without {custom.controller_of(manifest.obj)}"
    remedy = "install the controller and its CRDs with --setup, or test an equivalent Deployment"
    return Obstacle(manifest.place, problem, remedy)


def _identity(obj: Obj) -> tuple[str, str]:
    return custom.group_of(obj), title_of(obj)
