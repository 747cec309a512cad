"""Computes a pod's status from its containers. Pure.

Rules and messages are the kubelet's (generateAPIPodStatus, convertStatusToAPIStatus, getPhase, pod
conditions). Fields of other components are not changed: `qosClass`, `nominatedNodeName`, and
conditions that are not the kubelet's.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from operator import itemgetter
from typing import Any

import attrs

from k8slite.api.helpers.quota import pod_total
from k8slite.api.helpers.restarts import may_restart_all, restart_policy, should_restart
from k8slite.api.meta import Obj, copy, format_time
from k8slite.kubelet.plan import Waiting
from k8slite.kubelet.pods import (
    Observed,
    containers,
    ephemeral_containers,
    init_containers,
    is_sidecar,
    pod_addresses,
    saved_status,
)
from k8slite.kubelet.restarts import RESTARTING_ALL
from k8slite.kubelet.runtime.interface import ContainerState, ContainerStatus

SPECIAL_CONDITIONS = ("DisruptionTarget", "PodResizePending", "PodResizeInProgress")
"""Conditions that are present only while true; the last two are removed afterwards."""
OWN_FIELDS = (
    "allocatedResources",
    "conditions",
    "containerStatuses",
    "ephemeralContainerStatuses",
    "hostIP",
    "hostIPs",
    "initContainerStatuses",
    "message",
    "observedGeneration",
    "phase",
    "podIP",
    "podIPs",
    "reason",
    "resources",
    "startTime",
)


@attrs.frozen
class Facts:
    """The inputs for the status besides the pod and its containers.

    `waiting` is keyed by container name. `ready` and `started` are container IDs. `messages` holds
    termination messages by container ID. `ending` means that the pod is being stopped and all its
    containers have exited.
    """

    now: float
    host_ips: Sequence[str]
    runtime: str
    waiting: Mapping[str, Waiting] = attrs.field(factory=dict)
    pod_cidr: str = ""
    """The node's pod CIDRs."""
    ready: frozenset[str] = frozenset()
    started: frozenset[str] = frozenset()
    messages: Mapping[str, str] = attrs.field(factory=dict)
    devices: Mapping[str, list[Obj]] = attrs.field(factory=dict)
    """The health of devices, by container name."""
    ending: bool = False
    delays_address: bool = False
    """Whether to keep the old address, or none, although the sandbox has a new one."""
    replacing: Collection[str] = ()
    """Containers that were stopped only to be restarted at once. As in Kubernetes, the status
    shows them as running until their successors have started.
    """
    reason: str = ""
    message: str = ""
    read_only_below: bool = False
    """See `Features` of the runtime."""
    special: Mapping[str, tuple[str, str]] = attrs.field(factory=dict)
    """Reason and message of the current SPECIAL_CONDITIONS."""


def make_status(pod: Obj, observed: Observed, facts: Facts) -> Obj:
    """Return the kubelet's part of the status: the fields of OWN_FIELDS."""
    old = pod.get("status") or {}
    status: Obj = {"observedGeneration": pod["metadata"].get("generation", 0)}
    if not status["observedGeneration"]:
        del status["observedGeneration"]
    first = "PodInitializing" if init_containers(pod) else "ContainerCreating"
    inits = [
        _container_status(pod, c, observed, facts, "PodInitializing", init=True)
        for c in init_containers(pod)
    ]
    mains = [_container_status(pod, c, observed, facts, first, init=False) for c in containers(pod)]
    status["phase"] = _settled_phase(old) or pod_phase(pod, inits, mains, ending=facts.ending)
    if facts.reason:
        status.update(phase="Failed", reason=facts.reason, message=facts.message)
    elif old.get("reason") and status["phase"] in ("Succeeded", "Failed"):
        status.update({k: old[k] for k in ("reason", "message") if k in old})
    if inits:
        status["initContainerStatuses"] = inits
    status["containerStatuses"] = mains
    added = [
        {**_container_status(pod, c, observed, facts, first, init=True), "ready": False}
        for c in ephemeral_containers(pod)
    ]
    if added:
        status["ephemeralContainerStatuses"] = added
    status["hostIP"] = facts.host_ips[0]
    status["hostIPs"] = [{"ip": ip} for ip in facts.host_ips]
    sandbox_ip = observed.sandboxes[0].ip if observed.sandboxes and not facts.delays_address else ""
    addresses = pod_addresses(pod, sandbox_ip, facts.host_ips, facts.pod_cidr)
    if addresses:
        status["podIP"] = addresses[0]
        status["podIPs"] = [{"ip": ip} for ip in addresses]
    elif old.get("podIP") and (facts.delays_address or status["phase"] in ("Succeeded", "Failed")):
        status.update(podIP=old["podIP"], podIPs=old.get("podIPs") or [{"ip": old["podIP"]}])
    status.update(_resources_of_all(pod["spec"]))
    status["startTime"] = old.get("startTime") or format_time(facts.now)
    status["conditions"] = _conditions(pod, old, status, observed, facts)
    if facts.reason and not (observed.sandboxes or old.get("containerStatuses")):
        # The pod was rejected; waiting containers would hide the reason.
        for field in ("containerStatuses", "initContainerStatuses"):
            status.pop(field, None)
    # As in Kubernetes, only init containers keep the order of the spec. The conditions name
    # containers in that order too, so this comes last.
    for statuses in (mains, added):
        statuses.sort(key=itemgetter("name"))
    return status


def _settled_phase(old: Obj) -> str:
    """Return the old phase if it is final (Succeeded or Failed), or else ""."""
    phase: str = old.get("phase", "")
    return phase if phase in ("Succeeded", "Failed") else ""


# ---------------------------------------------------------------- containers


def _container_status(
    pod: Obj, container: Obj, observed: Observed, facts: Facts, first: str, *, init: bool
) -> Obj:
    name = container["name"]
    found = observed.latest(name)
    waiting = facts.waiting.get(name)
    result: Obj = {
        "name": name,
        "image": container["image"] if found is None else found.image,
        "imageID": "",
        "lastState": {},
        "ready": False,
        "restartCount": 0,
        "started": False,
        "state": {},
    }
    if found is None:
        saved = saved_status(pod, name)
        result |= {key: saved[key] for key in ("restartCount", "containerID") if key in saved}
        is_over = facts.ending or _settled_phase(pod.get("status") or {})
        never_again = is_over or (not init and restart_policy(pod["spec"], container) == "Never")
        lost = _unknown_end(saved, init=init) if never_again else None
        if lost:
            return result | {"lastState": copy(saved.get("lastState") or {})} | lost
        state = {"waiting": _waiting(waiting, first)}
        return result | {"state": state, "lastState": _saved_end(saved, "", facts.now)}
    result["imageID"] = found.image_id
    if found.state is not ContainerState.CREATED:  # An ID says that it has run: see `saved_runs`.
        result["containerID"] = f"{facts.runtime}://{found.id}"
    result["restartCount"] = found.attempt
    before = observed.before(found)
    if before is None and found.attempt:
        current = f"{facts.runtime}://{found.id}"
        result["lastState"] = _saved_end(saved_status(pod, name), current, facts.now)
    elif before is not None and before.state is ContainerState.EXITED:
        result["lastState"] = {"terminated": _terminated(before, facts)}
    if found.state is ContainerState.RUNNING or (waiting is None and name in facts.replacing):
        result["state"] = {"running": {"startedAt": format_time(found.started_at)}}
        result["started"] = found.id in facts.started
        result["ready"] = found.id in facts.ready and (not init or is_sidecar(container))
    elif found.state is ContainerState.EXITED:
        if waiting is not None:
            result["lastState"] = {"terminated": _terminated(found, facts)}
            result["state"] = {"waiting": _waiting(waiting, first)}
        else:
            result["state"] = {"terminated": _terminated(found, facts)}
            result["ready"] = init and not is_sidecar(container) and found.exit_code == 0
    else:
        result["state"] = {"waiting": _waiting(waiting, first)}
    if found.user is not None:
        uid, gid, groups = found.user.uid, found.user.gid, [*found.user.groups]
        groups = groups if gid in groups else [gid, *groups]  # like containerd
        result["user"] = {"linux": {"uid": uid, "gid": gid, "supplementalGroups": groups}}
    if container.get("volumeMounts"):
        result["volumeMounts"] = [
            _mount_status(mount, facts) for mount in container["volumeMounts"]
        ]
    resources = container.get("resources") or {}
    result["resources"] = copy(resources)
    if resources.get("requests"):
        result["allocatedResources"] = copy(resources["requests"])
    if facts.devices.get(name):
        result["allocatedResourcesStatus"] = facts.devices[name]
    return result


def _resources_of_all(spec: Obj) -> Obj:
    """Return the pod's total resources.

    There are limits if all containers have one, or the pod itself.
    """
    requests = pod_total(spec, "requests")
    limits = pod_total(spec, "limits")
    own = (spec.get("resources") or {}).get("limits") or {}
    all_limits = [(c.get("resources") or {}).get("limits") or {} for c in spec["containers"]]
    kept = {k: v for k, v in limits.items() if k in own or all(k in each for each in all_limits)}
    whole = {part: found for part, found in (("limits", kept), ("requests", requests)) if found}
    return {"resources": whole, **({"allocatedResources": requests} if requests else {})}


def _mount_status(mount: Obj, facts: Facts) -> Obj:
    status = {"name": mount["name"], "mountPath": mount["mountPath"]}
    if mount.get("readOnly"):
        wanted = mount.get("recursiveReadOnly") in ("Enabled", "IfPossible")
        whole = wanted and facts.read_only_below
        status.update(readOnly=True, recursiveReadOnly="Enabled" if whole else "Disabled")
    return status


def _waiting(why: Waiting | None, usual: str) -> Obj:
    if why is None:
        return {"reason": usual}
    return {"reason": why.reason or usual, **({"message": why.message} if why.message else {})}


def _terminated(status: ContainerStatus, facts: Facts) -> Obj:
    message = facts.messages.get(status.id) or status.message
    return {
        "exitCode": status.exit_code,
        "reason": status.reason,
        **({"message": message} if message else {}),
        "startedAt": format_time(status.started_at) if status.started_at else None,
        "finishedAt": format_time(status.finished_at),
        "containerID": f"{facts.runtime}://{status.id}",
    }


def _saved_end(saved: Obj, current_id: str, now: float) -> Obj:
    """Return the `lastState` of a container whose predecessor is gone, as after a reboot."""
    state = {} if saved.get("containerID") == current_id else saved.get("state") or {}
    if state.get("terminated"):
        return copy(state)
    if not state.get("running"):
        return copy(saved.get("lastState") or {})
    ended = {"exitCode": 137, "reason": "ContainerStatusUnknown", "startedAt": None}
    ended |= {key: saved[key] for key in ("containerID",) if key in saved}
    return {"terminated": {**ended, "finishedAt": format_time(now)}}


def _unknown_end(saved: Obj, *, init: bool) -> Obj | None:
    """Return the status of a container that has run and no longer exists."""
    state = saved.get("state") or {}
    if state.get("terminated"):
        return {**copy(saved), "ready": init and saved.get("ready", False), "started": False}
    if not state.get("running"):
        return None
    ended = {
        "exitCode": 137,
        "reason": "ContainerStatusUnknown",
        "message": "The container could not be located when the pod was terminated",
        "startedAt": None,
        "finishedAt": None,
    }
    return {"state": {"terminated": ended}}


# ---------------------------------------------------------------- phase


def pod_phase(pod: Obj, inits: list[Obj], mains: list[Obj], *, ending: bool = False) -> str:
    """Compute a pod's phase, like getPhase in the upstream kubelet."""
    failed_init = pending_init = 0
    for container, status in zip(init_containers(pod), inits, strict=True):
        state = status["state"]
        if is_sidecar(container):
            waits = "waiting" in state and not status["lastState"]
            pending_init += waits or ("running" in state and not status["started"])
        elif "terminated" in state and state["terminated"]["exitCode"] == 0:
            continue
        elif "terminated" in state and (ending or not _comes_back(pod, container, status)):
            failed_init += 1
        elif ending and "waiting" in state and status["lastState"]:
            failed_init += status["lastState"]["terminated"]["exitCode"] != 0
        else:
            pending_init += 1
    if failed_init:
        return "Failed"
    running = [s for s in mains if "running" in s["state"]]
    waiting = [s for s in mains if "waiting" in s["state"] and not s["lastState"]]
    ended = [s["state"]["terminated"] for s in mains if "terminated" in s["state"]]
    succeeded = len(ended) == len(mains) and all(end["exitCode"] == 0 for end in ended)
    if ending:
        return "Succeeded" if succeeded else "Failed"
    if pending_init or waiting:
        return "Pending"
    if running or any(_comes_back(pod, c, s) for c, s in zip(containers(pod), mains, strict=True)):
        return "Running"
    return "Succeeded" if succeeded else "Failed"


def _comes_back(pod: Obj, container: Obj, status: Obj) -> bool:
    """Return whether an exited container will be restarted."""
    ended = status["state"].get("terminated")
    return ended is None or should_restart(pod["spec"], container, ended["exitCode"])


# ---------------------------------------------------------------- conditions


def _conditions(pod: Obj, old: Obj, status: Obj, observed: Observed, facts: Facts) -> list[Obj]:
    before = {c["type"]: c for c in old.get("conditions") or ()}
    ready_containers = _containers_ready(pod, status)
    fresh = {
        "PodReadyToStartContainers": _condition(observed.sandbox is not None),
        "Initialized": _initialized(pod, status),
        "Ready": _pod_ready(pod, before, ready_containers),
        "ContainersReady": ready_containers,
        "PodScheduled": before.get("PodScheduled") or _condition(True),
    }
    if may_restart_all(pod["spec"]):
        statuses = (*status.get("initContainerStatuses", ()), *status["containerStatuses"])
        reasons = [(s["state"].get("waiting") or {}).get("reason") for s in statuses]
        fresh["AllContainersRestarting"] = _condition(RESTARTING_ALL in reasons)
    for kind, (reason, message) in facts.special.items():
        fresh[kind] = _condition(True, reason, message)
    result = []
    for kind, condition in fresh.items():
        last = before.get(kind)
        same = last is not None and last.get("status") == condition["status"]
        moved = last.get("lastTransitionTime") if same and last else None
        made: Obj = {
            "type": kind,
            "status": condition["status"],
            "lastProbeTime": None,
            "lastTransitionTime": moved or format_time(facts.now),
        }
        made.update({k: condition[k] for k in ("reason", "message") if condition.get(k)})
        if "observedGeneration" in status:
            made["observedGeneration"] = status["observedGeneration"]
        result.append(made)
    return result


def _condition(ok: bool, reason: str = "", message: str = "") -> dict[str, Any]:
    return {"status": "True" if ok else "False", "reason": reason, "message": message}


def _done(phase: str) -> dict[str, Any] | None:
    if phase == "Succeeded":
        return _condition(False, "PodCompleted")
    if phase == "Failed":
        return _condition(False, "PodFailed")
    return None


def _initialized(pod: Obj, status: Obj) -> dict[str, Any]:
    if status["phase"] == "Succeeded":
        return _condition(True, "PodCompleted")
    pending = [
        s["name"]
        for container, s in zip(
            init_containers(pod), status.get("initContainerStatuses", ()), strict=True
        )
        if not (s["started"] if is_sidecar(container) else s["ready"])
    ]
    # After the pod's main containers have started, a restarting sidecar does not reset it.
    begun = any("waiting" not in s["state"] or s["lastState"] for s in status["containerStatuses"])
    if pending and not begun:
        names = " ".join(pending)
        message = f"containers with incomplete status: [{names}]"
        return _condition(False, "ContainersNotInitialized", message)
    return _condition(True)


def _containers_ready(pod: Obj, status: Obj) -> dict[str, Any]:
    done = _done(status["phase"])
    if done is not None:
        return done
    sidecars = [c["name"] for c in init_containers(pod) if is_sidecar(c)]
    counted = [s for s in status.get("initContainerStatuses", ()) if s["name"] in sidecars]
    unready = [s["name"] for s in [*counted, *status["containerStatuses"]] if not s["ready"]]
    if unready:
        message = f"containers with unready status: [{' '.join(unready)}]"
        return _condition(False, "ContainersNotReady", message)
    return _condition(True)


def _pod_ready(
    pod: Obj, before: Mapping[str, Obj], ready_containers: dict[str, Any]
) -> dict[str, Any]:
    if ready_containers["status"] != "True":
        return ready_containers
    problems = []
    for gate in pod["spec"].get("readinessGates") or ():
        kind = gate["conditionType"]
        found = before.get(kind)
        if found is None:
            problems.append(
                f'corresponding condition of pod readiness gate "{kind}" does not exist.'
            )
        elif found.get("status") != "True":
            state = found.get("status")
            problems.append(f'the status of pod readiness gate "{kind}" is not "True", but {state}')
    if problems:
        return _condition(False, "ReadinessGatesNotReady", ", ".join(problems))
    return _condition(True)


def status_patch(pod: Obj, status: Obj) -> Obj | None:
    """Return the strategic merge patch for the pod's new status, or None if nothing changes.

    Lists that are merged by key include directives for removed entries. The uid prevents a patch of
    a newer pod with the same name.
    """
    old = pod.get("status") or {}
    changes: Obj = {}
    for field in OWN_FIELDS:
        value = status.get(field)
        if value == old.get(field) or (field == "conditions" and _same_conditions(old, status)):
            continue
        if field == "conditions":
            changes[field] = _changed_conditions(old, status)
        elif field in ("podIPs", "hostIPs") and value and old.get(field):
            changes[field] = [*value, {"$patch": "replace"}]
        else:
            changes[field] = value
    if not changes:
        return None
    return {"metadata": {"uid": pod["metadata"]["uid"]}, "status": changes}


def _changed_conditions(old: Obj, status: Obj) -> list[Obj]:
    before = {c["type"]: c for c in old.get("conditions") or ()}
    changed = []
    for condition in status["conditions"]:
        last = before.get(condition["type"])
        if last is None or not _covers(last, condition):
            gone = {k: None for k in ("reason", "message") if k in (last or {})}
            changed.append({**gone, **condition})
    told = {c["type"] for c in status["conditions"]}
    for kind in SPECIAL_CONDITIONS[1:]:
        if kind in before and kind not in told:
            changed.append({"type": kind, "$patch": "delete"})
    return changed


def _same_conditions(old: Obj, status: Obj) -> bool:
    return not _changed_conditions(old, status)


def _covers(last: Obj, condition: Obj) -> bool:
    keys = ("status", "reason", "message", "lastTransitionTime", "observedGeneration")
    return all((last.get(k) or None) == (condition.get(k) or None) for k in keys)
