"""Rules for all kinds; the exceptions are those of Kubernetes' tests of all API definitions."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import trio.testing

from k8slite.api.kinds import KIND, Kind
from k8slite.api.meta import Obj, copy
from k8slite.api.patch.merge_patch import merge_patch
from tests.k8slite.apiserver.support import Session
from tests.k8slite.apiserver.test_certificates import request
from tests.tables import load_table

pytestmark = pytest.mark.slow

HERE = Path(__file__).parent
TABLE: dict[str, Obj] = load_table((HERE / "data" / "every_kind.yaml").read_text())
MERGE = "application/merge-patch+json"
APPLY = "application/apply-patch+yaml"
BLOCK = "example.com/block"


@cache
def _objects() -> dict[str, Obj]:
    found = {}
    for path in sorted((HERE.parent / "api" / "data").glob("refusals*.yaml")):
        for row in load_table(path.read_text()):
            parts = row["path"].strip("/").split("/")
            group = parts[1] if parts[0] == "apis" else ""
            found.setdefault(f"{parts[-1]}.{group}" if group else parts[-1], row["object"])
    return found


class Sample(NamedTuple):
    kind: Kind
    object: Obj
    spec: Obj | None
    status: Obj | None

    @property
    def path(self) -> str:
        return self.kind.path("default" if self.kind.namespaced else None)

    def named(self, name: str) -> Obj:
        """The object, named after the test where its kind permits free names."""
        made = copy(self.object)
        if self.kind.plural not in FIXED_NAMES:
            made["metadata"]["name"] = f"{name}-new" if self.kind.group == "events.k8s.io" else name
        return made


FIXED_NAMES = {"apiservices", "customresourcedefinitions", "ipaddresses"}


def samples() -> Iterator[Sample]:
    objects = _objects()
    for resource, kind in {kind.resource: kind for kind in KIND.values()}.items():
        if {"create", "get", "update", "delete"} <= {*kind.verbs}:
            row = TABLE.get(resource, {})
            body = row.get("object") or copy(objects[resource])
            if kind.plural == "certificatesigningrequests":
                body = request("a")
            yield Sample(kind, body, row.get("spec"), row.get("status"))


def other(status: Any) -> Any:
    """The same fields with different values."""
    if isinstance(status, dict):
        return {k: v if k == "type" else other(v) for k, v in status.items()}
    if isinstance(status, list):
        return [other(each) for each in status]
    if isinstance(status, bool):
        return not status
    if isinstance(status, int):
        return status + 1
    if status in ("True", "False"):
        return "True" if status == "False" else "False"
    before, digit, after = re.fullmatch(r"(.*?)(\d?)(\D*)", status).groups()
    return f"{before}{(int(digit) + 1) % 10}{after}" if digit else f"{status}x"


async def create(session: Session, sample: Sample, name: str, **more: Any) -> Obj:
    status, made = await session.call("POST", sample.path, {**sample.named(name), **more})
    assert status == 201, (sample.kind.resource, made["message"])
    await trio.testing.wait_all_tasks_blocked()  # the server itself adds a status to some kinds
    return (await session.call("GET", f"{sample.path}/{made['metadata']['name']}"))[1]


async def test_put_creates(session: Session) -> None:
    """Only a few kinds are created by PUT."""
    made = set()
    for sample in samples():
        body = sample.named("put")
        path = f"{sample.path}/{body['metadata']['name']}"
        status, answer = await session.call("PUT", path, body)
        assert status in (201, 404), (path, answer)
        made |= {sample.kind.resource} if status == 201 else set()
    assert made == {
        "clusterrolebindings.rbac.authorization.k8s.io",
        "clusterroles.rbac.authorization.k8s.io",
        "endpoints",
        "events",
        "events.events.k8s.io",
        "leases.coordination.k8s.io",
        "limitranges",
        "rolebindings.rbac.authorization.k8s.io",
        "roles.rbac.authorization.k8s.io",
        "runtimeclasses.node.k8s.io",
        "services",
    }


async def test_an_update_of_one_that_is_gone_makes_no_other(session: Session) -> None:
    """A client that removes a finalizer must not recreate an object that was deleted meanwhile."""
    waiting = []
    for sample in samples():
        made = await create(session, sample, "gone")
        path = f"{sample.path}/{made['metadata']['name']}"
        made["metadata"]["uid"] = "another"
        status, answer = await session.call("PUT", path, made)
        assert (status, answer["reason"]) == (409, "Conflict"), path
        text = "Precondition failed: UID in precondition: another, UID in object meta: "
        body = {"gracePeriodSeconds": 0, "propagationPolicy": "Background"}
        status, deleted = await session.call("DELETE", path, body)
        assert status == 200, path
        if deleted["metadata"].get("finalizers") or (await session.call("GET", path))[0] == 200:
            waiting.append(sample.kind.plural)  # still there because of a finalizer
            continue
        status, answer = await session.call("PUT", path, made)
        assert (status, answer["reason"]) == (409, "Conflict"), path
        assert answer["message"].endswith(text), path
        assert (await session.call("GET", path))[0] == 404, path
    assert waiting == [
        "namespaces",
        "persistentvolumeclaims",
        "persistentvolumes",
        "volumeattributesclasses",
        "customresourcedefinitions",
    ]


async def test_names_are_generated(session: Session) -> None:
    refused = set()
    for sample in samples():
        body = sample.named("x")
        del body["metadata"]["name"]
        body["metadata"]["generateName"] = "some-"
        status, answer = await session.call("POST", sample.path, body)
        if status == 201:
            assert answer["metadata"]["name"].startswith("some-")
        else:
            refused.add(sample.kind.plural)
    assert refused == FIXED_NAMES


async def test_what_becomes_of_dependents(session: Session) -> None:
    """Background deletion is the default except for two kinds; events ignore the policy."""
    found: dict[str, set[str]] = {"": set(), "Foreground": set()}
    for sample in samples():
        for policy, seen in found.items():
            made = await create(session, sample, f"gc-{policy.lower() or 'usual'}")
            path = f"{sample.path}/{made['metadata']['name']}"
            block = {"metadata": {"finalizers": [BLOCK]}}
            status, answer = await session.call("PATCH", path, block, content_type=MERGE)
            assert status == 200, (path, answer)
            body = {"propagationPolicy": policy} if policy else None
            assert (await session.call("DELETE", path, body))[0] == 200
            _, left = await session.call("GET", path)
            marks = {*left["metadata"]["finalizers"]} - {BLOCK}
            if marks & {"orphan", "foregroundDeletion"}:
                seen.add(sample.kind.resource)
            free = {"metadata": {"finalizers": None}}
            await session.call("PATCH", path, free, content_type=MERGE)
    everything = {sample.kind.resource for sample in samples()}
    assert found[""] == {"jobs.batch", "replicationcontrollers"}
    assert everything - found["Foreground"] == {"events", "events.events.k8s.io"}


async def test_only_pods_have_a_grace_period(session: Session) -> None:
    graceful = set()
    for sample in samples():
        more = {}
        if sample.kind.resource == "pods":
            more = {"spec": {**sample.object["spec"], "nodeName": "n"}}
        made = await create(session, sample, "grace", **more)
        path = f"{sample.path}/{made['metadata']['name']}"
        assert (await session.call("DELETE", path, {"gracePeriodSeconds": 30}))[0] == 200
        _, left = await session.call("GET", path)
        if left["metadata"].get("deletionGracePeriodSeconds"):
            graceful.add(sample.kind.resource)
    assert graceful == {"pods"}


async def test_status_and_spec_are_written_apart(session: Session) -> None:
    created, updated, spec_by_status, labels_by_status = set(), set(), set(), set()
    for sample in samples():
        if sample.status is None:
            continue
        resource = sample.kind.resource
        made = await create(session, sample, "apart", status=sample.status)
        path = f"{sample.path}/{made['metadata']['name']}"

        def has(answer: Obj, part: str, said: Obj) -> bool:
            return said.items() <= (answer.get(part) or {}).items()

        created |= {resource} if has(made, "status", sample.status) else set()
        body = {"status": sample.status}
        if not has(made, "status", sample.status):
            _, answer = await session.call("PATCH", path, body, content_type=MERGE)
            updated |= {resource} if has(answer, "status", sample.status) else set()
        part = f"{path}/status"
        if sample.spec is not None:
            _, answer = await session.call("PATCH", part, {"spec": sample.spec}, content_type=MERGE)
            spec_by_status |= {resource} if has(answer, "spec", sample.spec) else set()
        label = {"metadata": {"labels": {"by": "status"}}}
        code, answer = await session.call("PATCH", part, label, content_type=MERGE)
        assert code == 200, (part, answer)
        if (answer["metadata"].get("labels") or {}).get("by"):
            labels_by_status.add(resource)
    assert created == {"nodes"}
    assert updated == spec_by_status == set()
    assert labels_by_status == {
        "certificatesigningrequests.certificates.k8s.io",
        "cronjobs.batch",
        "daemonsets.apps",
        "horizontalpodautoscalers.autoscaling",
        "ingresses.networking.k8s.io",
        "jobs.batch",
        "namespaces",
        "nodes",
        "persistentvolumeclaims",
        "persistentvolumes",
        "poddisruptionbudgets.policy",
        "pods",
        "replicasets.apps",
        "replicationcontrollers",
        "resourcequotas",
        "services",
        "statefulsets.apps",
    }


async def test_generations(session: Session) -> None:
    """The generation starts at 1 and counts changes of the spec; some kinds have none."""
    without = set()
    for sample in samples():
        if "status" not in sample.kind.subresources:
            continue
        made = await create(session, sample, "generation")
        path = f"{sample.path}/{made['metadata']['name']}"
        generation = made["metadata"].get("generation")
        if generation is None:
            without.add(sample.kind.resource)
        else:
            assert generation == 1, path
        if sample.status is not None:
            body = {"status": sample.status}
            code, answer = await session.call("PATCH", f"{path}/status", body, content_type=MERGE)
            assert code == 200, (path, answer)
            assert answer["metadata"].get("generation") == generation, path
        if sample.spec is not None:
            body = {"spec": sample.spec}
            code, answer = await session.call("PATCH", path, body, content_type=MERGE)
            assert code == 200, (path, answer)
            after = answer["metadata"].get("generation")
            assert after == (None if generation is None else 2), path
    assert without == {
        "apiservices.apiregistration.k8s.io",
        "certificatesigningrequests.certificates.k8s.io",
        "horizontalpodautoscalers.autoscaling",
        "namespaces",
        "nodes",
        "persistentvolumeclaims",
        "persistentvolumes",
        "resourceclaims.resource.k8s.io",
        "resourcequotas",
        "servicecidrs.networking.k8s.io",
        "services",
        "volumeattachments.storage.k8s.io",
    }


async def test_labels_are_checked_whenever_they_change(session: Session) -> None:
    for sample in samples():
        made = await create(session, sample, "labels")
        path = f"{sample.path}/{made['metadata']['name']}"
        made["metadata"]["labels"] = {"invalid@key": "value"}
        status, answer = await session.call("PUT", path, made)
        assert status == 422, (path, answer)
        assert "metadata.labels" in answer["message"]


async def test_who_owns_the_spec_and_who_the_status(session: Session) -> None:
    """Writing one gives no ownership of the other, and two managers of the same one conflict."""
    for sample in samples():
        if sample.status is None or sample.spec is None:
            continue
        first = {**sample.named("owned"), "status": sample.status}
        first |= {"apiVersion": sample.kind.api_version, "kind": sample.kind.kind}
        second = {**first, "status": other(sample.status)}
        for body, spec in ((first, sample.spec), (second, other(sample.spec))):
            body["spec"] = merge_patch(body["spec"], spec)
        path = f"{sample.path}/{first['metadata']['name']}"
        codes = []
        for manager, part, body in (
            ("one", "", first),
            ("two", "/status", second),
            ("two", "", second),
            ("one", "/status", first),
        ):
            code, answer = await session.call(
                "PATCH", f"{path}{part}?fieldManager={manager}", body, content_type=APPLY
            )
            codes.append(code)
        assert codes == [201, 200, 409, 409], (path, answer)


async def test_nothing_is_found_in_the_wrong_scope(session: Session) -> None:
    """Cluster-scoped objects are not found under a namespace's path, nor namespaced ones without
    it.

    Otherwise a request would be authorized for a different scope.
    """
    for kind in KIND.values():
        root, plural = kind.path().rsplit("/", 1)
        wrong = f"{root}/{plural}/x" if kind.namespaced else f"{root}/namespaces/n/{plural}/x"
        if kind.plural != "namespaces":
            for path in (wrong, *(f"{wrong}/{part}" for part in kind.subresources)):
                assert (await session.call("GET", path))[0] in (404, 405), path
