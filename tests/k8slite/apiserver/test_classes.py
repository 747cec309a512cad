"""Storage and ingress classes: defaults, and what they permit."""

from __future__ import annotations

from k8slite.api.meta import Obj
from tests.k8slite.apiserver.support import Session

CLASSES = "/apis/networking.k8s.io/v1/ingressclasses"
STORAGE_CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
INGRESSES = "/apis/networking.k8s.io/v1/namespaces/default/ingresses"
CLAIMS = "/api/v1/namespaces/default/persistentvolumeclaims"
MERGE = "application/merge-patch+json"
DEFAULT = {"ingressclass.kubernetes.io/is-default-class": "true"}


async def class_of(session: Session, name: str, **metadata: Obj) -> str | None:
    backend = {"service": {"name": "s", "port": {"number": 80}}}
    body = {"metadata": {"name": name, **metadata}, "spec": {"defaultBackend": backend}}
    status, answer = await session.call("POST", INGRESSES, body)
    assert status == 201, answer["message"]
    found: str | None = answer["spec"].get("ingressClassName")
    return found


async def test_the_default_class_of_ingresses(session: Session) -> None:
    assert await class_of(session, "before") is None
    for name, notes in (("plain", {}), ("usual", DEFAULT)):
        body = {"metadata": {"name": name, "annotations": notes}, "spec": {"controller": "a.b/c"}}
        assert (await session.call("POST", CLASSES, body))[0] == 201
    assert await class_of(session, "after") == "usual"
    assert await class_of(session, "old", annotations={"kubernetes.io/ingress.class": "x"}) is None
    notes = {"metadata": {"annotations": DEFAULT}}
    assert (await session.call("PATCH", f"{CLASSES}/plain", notes, content_type=MERGE))[0] == 200
    status, answer = await session.call(
        "POST", INGRESSES, {"metadata": {"name": "two"}, "spec": {"defaultBackend": {}}}
    )
    assert status == 403
    assert "2 default IngressClasses were found, only 1 allowed" in answer["message"]


async def test_claims_grow_where_their_class_says_so(session: Session) -> None:
    for name, grows in (("fixed", False), ("elastic", True)):
        body = {"metadata": {"name": name}, "provisioner": "a", "allowVolumeExpansion": grows}
        assert (await session.call("POST", STORAGE_CLASSES, body))[0] == 201
    more = {"spec": {"resources": {"requests": {"storage": "2Gi"}}}}
    for name, phase, why in (
        ("elastic", "Bound", ""),
        ("fixed", "Bound", "the storageclass that provisions the pvc must support resize"),
        ("elastic", "Pending", ""),
    ):
        claim, path = f"{name}-{phase.lower()}", f"{CLAIMS}/{name}-{phase.lower()}"
        asked = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        body = {"metadata": {"name": claim}, "spec": {**asked, "storageClassName": name}}
        assert (await session.call("POST", CLAIMS, body))[0] == 201
        told = {"status": {"phase": phase}}
        assert (await session.call("PATCH", f"{path}/status", told, content_type=MERGE))[0] == 200
        status, answer = await session.call("PATCH", path, more, content_type=MERGE)
        if phase == "Pending":
            assert status in (403, 422)
        else:
            assert status == (403 if why else 200), answer
            assert why in answer.get("message", "")


async def test_roles_may_allow_to_list_one_object(session: Session) -> None:
    """Listing or watching with a field selector for one name is authorized for that object."""
    roles = "/apis/rbac.authorization.k8s.io/v1/namespaces/default"
    rule = {"apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["a"]}
    role = {"metadata": {"name": "r"}, "rules": [{**rule, "verbs": ["list", "watch"]}]}
    assert (await session.call("POST", f"{roles}/roles", role))[0] == 201
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "r"}
    alice = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "alice"}
    binding = {"metadata": {"name": "b"}, "roleRef": reference, "subjects": [alice]}
    assert (await session.call("POST", f"{roles}/rolebindings", binding))[0] == 201
    path = "/api/v1/namespaces/default/configmaps"
    for name, code in (("a", 200), ("b", 403), ("", 403)):
        query = f"?fieldSelector=metadata.name%3D{name}" if name else ""
        assert (await session.call("GET", path + query, token="alice-token"))[0] == code, name
