"""One cluster with one operator, and all that the explorer does to them or sees of them."""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlencode

import attrs

from k8slite.api.encoding import yaml_codec
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.lab.clusters.base.credentials import certificate_of, write_kubeconfig
from k8slite.lab.clusters.base.operators import Operator
from k8slite.lab.clusters.base.rest import Resource, UnknownResource
from k8slite.lab.clusters.light.cluster import LightCluster, open_light
from k8slite.lab.explorer.activity import Activity
from k8slite.lab.explorer.history import History, Ref
from k8slite.lab.explorer.subject import ACCOUNT, Subject
from k8slite.lab.faults.api_faults import ApiFault, user_name
from k8slite.lab.faults.api_requests import ApiRequest
from k8slite.lab.faults.vocabulary import write_step

__all__ = ["Cancelled", "Refused", "Setting", "Trial", "open_trial", "slowness"]

PAUSE_SECONDS: Final = (0.05, 0.4)
"""The shortest and the longest time between two looks at a cluster."""
SLOWNESS_MAX: Final = 3.0
OUTPUT_LINES: Final = 12
ATTEMPTS_MAX: Final = 10
SUBJECT_LENGTH_MAX: Final = 64
"""Of a name in a certificate."""


class Cancelled(Exception):
    """The exploration is over, and this run is no longer needed."""


class Refused(Exception):
    """The cluster does not take a manifest. The message is for the user."""


@attrs.frozen
class Setting:
    """What all runs of an exploration share."""

    subject: Subject
    manifests: Mapping[str, Sequence[Obj]]
    """The objects of each file of the setup and the workload."""
    resources: list[Resource] = attrs.field(factory=list)
    cancelled: threading.Event = attrs.field(factory=threading.Event)


def slowness() -> float:
    """By how much quiet times are stretched: on a busy machine, a quiet operator may be waiting
    for a processor."""
    return min(max(1.0, os.getloadavg()[0] / len(os.sched_getaffinity(0)) / 2), SLOWNESS_MAX)


@contextlib.contextmanager
def open_trial(setting: Setting) -> Iterator[Trial]:
    """A new cluster with the setup applied. Raises Refused, CannotStart."""
    with open_light() as cluster:
        trial = Trial(setting, cluster)
        trial.set_up()
        yield trial


class Trial:
    """See the module. It belongs to one thread."""

    def __init__(self, setting: Setting, cluster: LightCluster) -> None:
        self.subject = setting.subject
        self.history = History()
        self.replicas: list[Operator] = []
        """The processes of the operator; the last one is in charge."""
        self.changed_at = time.monotonic()
        """When an object last changed, apart from timers, or the explorer did something."""
        self.activity = Activity(self.changed_at)
        """That of the present step."""
        self.may_exit = setting.subject.may_exit
        self._setting = setting
        self._cluster = cluster
        self._killed = False
        self._requests_at_start = 0
        self._own_locks: set[Ref] = set()

    def set_up(self) -> None:
        cluster, subject = self._cluster, self.subject
        self.history.revision = cluster.request("GET", f"/k8slite/changes?after={2**62}")[
            "revision"
        ]
        for file in subject.setup:
            self._apply(file)
        if subject.service_account == ACCOUNT:
            cluster.apply(_ADMIN_BINDING)
        cluster.request("POST", "/k8slite/requests", {"identity": subject.service_account})
        self.look()
        self._own_locks = set(self.history.locks)

    def shift_revisions(self, count: int) -> None:
        """Make writes that change no object, so that runs do not share resource versions."""
        for number in range(count):
            self._cluster.request("POST", "/k8slite/requests", {"identity": f"nobody-{number}"})

    # --- looking --------------------------------------------------------------------------------

    def look(self) -> bool:
        """Bring the history up to date. Returns whether an object has changed."""
        history, request = self.history, self._cluster.request
        after = history.requests[-1].number if history.requests else 0
        query = urlencode({"identity": user_name(self.subject.service_account), "after": after})
        found = request("GET", f"/k8slite/requests?{query}")["requests"]
        history.requests += (ApiRequest(**each) for each in found)
        answer = request("GET", f"/k8slite/changes?after={history.revision}")
        before = len(history.changes)
        history.add_changes(answer["changes"], answer["revision"])
        self.activity.add(history.changes[before:], time.monotonic())
        self.changed_at = max(self.changed_at, self.activity.last)
        return len(history.changes) > before

    def pause(self) -> None:
        """Wait a moment, the longer the longer nothing has happened. Raises Cancelled."""
        least, most = PAUSE_SECONDS
        if self._setting.cancelled.wait(min(max(least, self.quiet_for / 8), most)):
            raise Cancelled

    def watch_for(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.pause()
            self.look()

    @property
    def has_begun(self) -> bool:
        """Whether the latest process has made a request. Until then it needs a processor."""
        return len(self.history.requests) > self._requests_at_start

    @property
    def quiet_for(self) -> float:
        return time.monotonic() - self.changed_at

    # --- the operator ---------------------------------------------------------------------------

    def start(self) -> None:
        """Start one more replica. Raises OSError."""
        subject = self.subject
        namespace = subject.service_account.partition("/")[0]
        names = {"POD_NAME": f"operator-{len(self.replicas) + 1}", "POD_NAMESPACE": namespace}
        temporary = self._cluster.layout.root / "run" / "tmp"
        temporary.mkdir(exist_ok=True)
        operator = self._cluster.run_operator(
            subject.run,
            service_account=subject.service_account,
            cwd=subject.directory,
            env={**names, "TMPDIR": str(temporary), "KUBECONFIG": str(self._kubeconfig(namespace))},
        )
        self.replicas.append(operator)
        self._started()

    def _started(self) -> None:
        self._killed, self.changed_at = False, time.monotonic()
        self._requests_at_start = len(self.history.requests)

    def _kubeconfig(self, namespace: str) -> Path:
        """With a token and a certificate of the account: some clients can use only one."""
        cluster, account = self._cluster, self.subject.service_account
        token = yaml_codec.load(cluster.kubeconfig_for(account).read_text())["users"][0]["user"]
        groups = "system:serviceaccounts", f"system:serviceaccounts:{namespace}"
        user = user_name(account)
        is_short = max(map(len, (user, *groups))) <= SUBJECT_LENGTH_MAX
        certificate = certificate_of(cluster.layout, user, groups) if is_short else {}
        return write_kubeconfig(cluster.layout, {**token, **certificate}, namespace)

    def kill(self) -> None:
        self._killed = True
        self.replicas[-1].kill()
        self.look()

    def restart(self) -> None:
        """Kill the operator and start it again, without the wait for its Lease to expire."""
        self.kill()
        self.expire_locks()
        self.replicas[-1].start()
        self._started()

    def expire_locks(self) -> None:
        """Delete the Leases that the operator has created: its next leader creates them anew."""
        for request in self.history.requests:
            ref = Ref(request.resource, request.namespace, request.name)
            if request.effect == "created" and ref in self.history.locks.keys() - self._own_locks:
                with contextlib.suppress(ApiError):
                    self._cluster.request("DELETE", self._path(ref))

    def exit_code(self) -> int | None:
        """The exit code of the operator, if it has ended by itself and must not."""
        code = self.replicas[-1].returncode if self.replicas and not self._killed else None
        if code is not None and self.may_exit:
            self.watch_for(1.0)
            changed_at = self.changed_at
            self.restart()
            self.changed_at = changed_at
            return None
        return code

    def output(self) -> list[str]:
        """The last lines that the operator has written."""
        return self.replicas[-1].output().splitlines()[-OUTPUT_LINES:] if self.replicas else []

    # --- the workload ---------------------------------------------------------------------------

    def act(self, number: int) -> None:
        """Do a step of the subject. Raises Refused."""
        step, workload = self.subject.steps[number], self.history.workload
        self.activity = Activity(time.monotonic())
        if step.action == "start":
            self.start()
        elif step.action == "restart":
            self.restart()
        elif step.action == "delete":
            try:
                self._cluster.delete(list(workload.values()))
            except ApiError as error:
                raise Refused(f"the workload cannot be deleted: {error}") from None
        else:
            workload.update(self._apply(step.file))
        self.changed_at = time.monotonic()

    def _apply(self, file: str) -> dict[Ref, Obj]:
        try:
            stored = self._cluster.apply(self._setting.manifests[file])
        except (ApiError, UnknownResource, TimeoutError) as error:
            raise Refused(f"{file}: {error}") from None
        return {self._ref(obj): obj for obj in stored}

    def _resource(self, fits: Callable[[Resource], bool]) -> Resource:
        """All runs have the same resources, so discovery is asked only for a new one."""
        known = self._setting.resources
        if not any(map(fits, known)):
            known.extend(self._cluster.resources())
        return next(filter(fits, known))

    def _ref(self, obj: Obj) -> Ref:
        found = self._resource(
            lambda r: (r.api_version, r.kind) == (obj["apiVersion"], obj["kind"])
        )
        resource = f"{found.plural}.{found.group}".rstrip(".")
        return Ref(resource, obj["metadata"].get("namespace", ""), obj["metadata"]["name"])

    def _path(self, ref: Ref) -> str:
        plural, _, group = ref.resource.partition(".")
        found = self._resource(lambda each: (each.plural, each.group) == (plural, group))
        return found.path(ref.namespace, ref.name)

    def mark(self, ref: Ref, field: str, key: str) -> None:
        """Add one of the `labels` or `annotations` of an object, as another party."""
        with contextlib.suppress(ApiError):
            self._cluster.request("PATCH", self._path(ref), {"metadata": {field: {key: "1"}}})

    def remove_finalizer(self, ref: Ref, finalizer: str) -> None:
        path = self._path(ref)
        for _ in range(ATTEMPTS_MAX):
            try:
                metadata = self._cluster.request("GET", path)["metadata"]
                others = [each for each in metadata.get("finalizers", ()) if each != finalizer]
                patch = {"finalizers": others, "resourceVersion": metadata["resourceVersion"]}
                self._cluster.request("PATCH", path, {"metadata": patch})
                return
            except ApiError as error:
                if error.code != 409:
                    return

    # --- faults ---------------------------------------------------------------------------------

    def inject(self, fault: ApiFault) -> str:
        """Returns the id of the fault."""
        fault = attrs.evolve(fault, identity=self.subject.service_account)
        return str(self._cluster.request("POST", "/k8slite/faults", write_step(fault))["id"])

    def faults(self) -> list[dict[str, Any]]:
        """The faults with their progress, as the API server has them."""
        return list(self._cluster.request("GET", "/k8slite/faults")["faults"])

    def heal(self, name: str = "") -> int:
        """End a fault, or all. Returns how often the one with the fewest hits has hit."""
        path = f"/k8slite/faults/{name}".rstrip("/")
        ended = self._cluster.request("DELETE", path)["faults"]
        self.changed_at = time.monotonic()
        return min((int(each["hits"]) for each in ended), default=0)


_ADMIN_BINDING: Final = {
    "apiVersion": "rbac.authorization.k8s.io/v1",
    "kind": "ClusterRoleBinding",
    "metadata": {"name": "k8slite-operator"},
    "roleRef": {
        "apiGroup": "rbac.authorization.k8s.io",
        "kind": "ClusterRole",
        "name": "cluster-admin",
    },
    "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": "k8slite-operator"}],
}
