"""Reads what a custom resource asks for, and decides which pods are its operator. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.interface import Engine
from k8slite.lab.objects.client import MANAGER
from k8slite.lab.targets.pods import PodInfo

COUNTS: Final = ("instances", "numberOfInstances", "clusterSize", "replicas", "size", "members")
MEMBER_SECTIONS: Final = re.compile("|".join(e.programs for e in ENGINES.values()), re.IGNORECASE)
MONITOR_SECTIONS: Final = re.compile(
    "|".join(f"{e.monitor_title}s?" for e in ENGINES.values() if e.monitor), re.IGNORECASE
)
DEPLOYERS: Final = frozenset({
    MANAGER, "kubectl", "kubectl-client-side-apply", "kubectl-create", "helm", "helm-controller",
    "kustomize-controller", "argocd-controller", "Terraform",
})  # fmt: skip
"""The field managers of the tools with which users create workloads."""
UNREACHABLE: Final = "node.kubernetes.io/unreachable"
NODE_GRACE_SECONDS: Final = 50.0
"""How long Kubernetes takes to notice a dead node."""


@attrs.frozen
class Owner:
    """The topmost custom resource above a database's pods."""

    obj: Obj

    @property
    def name(self) -> str:
        return f"{self.obj['kind']} {meta.name(self.obj)}"

    @property
    def group(self) -> str:
        return str(self.obj["apiVersion"].partition("/")[0])

    @property
    def reference(self) -> str:
        """Its name as kubectl accepts it."""
        return f"{self.obj['kind']}.{self.group}/{meta.name(self.obj)}"

    @property
    def members(self) -> int:
        """How many members it asks for, or 0. Operators may add them one at a time."""
        return _count_in(self.obj.get("spec")) or self._count_of(MEMBER_SECTIONS)

    @property
    def monitors(self) -> int:
        return self._count_of(MONITOR_SECTIONS)

    def _count_of(self, sections: re.Pattern[str]) -> int:
        spec = self.obj.get("spec") or {}
        return max((_count_in(spec[key]) for key in spec if sections.fullmatch(key)), default=0)


def was_applied_by_user(workload: Obj) -> bool:
    """Whether a workload came from `-f` or a deployment tool, and so not from an operator."""
    entries = workload["metadata"].get("managedFields") or ()
    writers = {entry.get("manager") for entry in entries if not entry.get("subresource")}
    return bool(writers & DEPLOYERS)


def without_referenced(candidates: Sequence[Owner], workloads: Sequence[Obj]) -> list[Owner]:
    """Leave out the resources whose operator does set owner references on such workloads."""
    references = (r for obj in workloads for r in obj["metadata"].get("ownerReferences") or ())
    referenced = {reference["uid"] for reference in references}
    return [owner for owner in candidates if meta.uid(owner.obj) not in referenced]


def likeliest_owner(candidates: Sequence[Owner], workload: Obj) -> list[Owner]:
    """Choose the custom resource that a workload is named or labelled after, or the only one."""
    labels = meta.labels(workload).values()

    def likeness(owner: Owner) -> tuple[bool, bool, int]:
        name = meta.name(owner.obj)
        return bool(owner.members), name in labels, len(name)

    def is_named(owner: Owner) -> bool:
        name = meta.name(owner.obj)
        return name in labels or f"-{name}-" in f"-{meta.name(workload)}-"

    if named := list(filter(is_named, candidates)):
        return [max(named, key=likeness)]
    return [owner for owner in candidates if len(candidates) == 1 and owner.members]


def _count_in(section: Any) -> int:
    if isinstance(section, list):  # groups of instances, each with its own count
        return sum(map(_count_in, section))
    if not isinstance(section, dict) or section.get("enabled") is False:
        return 0
    for value in map(section.get, COUNTS):
        if type(value) is int:
            return value
        if isinstance(value, list):
            return _count_in(value)
    return 0


@attrs.frozen(kw_only=True)
class Operator:
    """The workload that manages the database."""

    workload: str
    """NAMESPACE/NAME."""
    selection: str
    """Its pods, as NAMESPACE/SELECTOR."""
    pods: Sequence[PodInfo]
    lease: str = ""
    """The Lease that its active pod holds, as NAMESPACE/NAME."""

    @property
    def text(self) -> str:
        return f"{self.workload}, {len(self.pods)} pod{'s' * (len(self.pods) != 1)}"

    @property
    def target(self) -> str:
        """The fault target for its active pod."""
        has_standby = self.lease and len(self.pods) > 1
        return f"lease:{self.lease}" if has_standby else f"pods:{self.selection}:1"


def eviction_seconds(pod: PodInfo) -> float:
    """How long after the death of its node Kubernetes replaces a pod. It may be infinite."""
    owners = pod.obj["metadata"].get("ownerReferences") or ()
    if not any(owner.get("kind") == "ReplicaSet" for owner in owners):
        return float("inf")  # a StatefulSet waits until the node confirms that the pod has ended
    tolerations = pod.obj["spec"].get("tolerations") or ()
    fitting = (t for t in tolerations if t.get("key", "") in ("", UNREACHABLE))
    times = [t.get("tolerationSeconds", "inf") for t in fitting if t.get("effect") != "NoSchedule"]
    return NODE_GRACE_SECONDS + min(map(float, times), default=0.0)


def accounts_managing(group: str, rbac: Sequence[Obj]) -> set[tuple[str, str]]:
    """The ServiceAccounts that may change objects of an API group, by namespace and name.

    Those that may change everything count only if no role names the group.
    """

    def allowed_by(api_group: str) -> set[tuple[str, str]]:
        roles = {
            (role["kind"], meta.namespace(role), meta.name(role))
            for role in rbac
            for rule in role.get("rules") or ()
            if api_group in (rule.get("apiGroups") or ())
            and {"update", "patch", "*"}.intersection(rule["verbs"])
        }
        return {
            (subject.get("namespace") or meta.namespace(binding), subject["name"])
            for binding in rbac
            if "roleRef" in binding and _role_of(binding) in roles
            for subject in binding.get("subjects") or ()
            if subject["kind"] == "ServiceAccount"
        }

    return allowed_by(group) or allowed_by("*")


def _role_of(binding: Obj) -> tuple[str, str, str]:
    role = binding["roleRef"]
    return role["kind"], meta.namespace(binding) if role["kind"] == "Role" else "", role["name"]


def account_of(pod: PodInfo) -> tuple[str, str]:
    return pod.namespace, pod.obj["spec"].get("serviceAccountName") or "default"


def lease_held_by(pods: Sequence[PodInfo], leases: Sequence[Obj]) -> str:
    """Return NAMESPACE/NAME of a Lease whose holder's identity begins with a pod's name, or ""."""
    names = {pod.name for pod in pods}
    for lease in leases:
        holder = (lease.get("spec") or {}).get("holderIdentity") or ""
        if holder.partition("_")[0] in names:
            return meta.key(lease)
    return ""


def failover_agent(pod: PodInfo, engine: Engine) -> str:
    """Name the failover manager that runs inside a member's pod, or return ""."""
    words: list[Mapping[str, Any]] = [
        {"command": c.get("command"), "args": c.get("args"), "env": _variables_of(c)}
        for c in pod.obj["spec"]["containers"]
    ]
    text = json.dumps(words).lower()
    return next((name for program, name in engine.agents.items() if program in text), "")


def _variables_of(container: Obj) -> list[str]:
    return [variable["name"] for variable in container.get("env") or ()]
