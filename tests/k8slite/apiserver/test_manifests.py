"""What installers and manifests of real programs rely on. Compared with kube-apiserver."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.apiserver import Apiserver
from tests.k8slite.apiserver.support import Session
from tests.k8slite.apiserver.test_custom import DEFINITIONS, FOOS, MERGE, definition, establish, foo

DEFAULT = "/api/v1/namespaces/default"
APPLY = "application/apply-patch+yaml"


def on_host_network(**port: int) -> dict[str, Any]:
    container = {"name": "c", "image": "i", "ports": [{"containerPort": 80, **port}]}
    return {"metadata": {"name": "a"}, "spec": {"hostNetwork": True, "containers": [container]}}


async def test_only_pods_get_host_ports(session: Session) -> None:
    body = {"metadata": {"name": "a"}, "template": on_host_network()}
    _, made = await session.call("POST", f"{DEFAULT}/podtemplates", body)
    assert "hostPort" not in made["template"]["spec"]["containers"][0]["ports"][0]
    await session.call("POST", f"{DEFAULT}/serviceaccounts", {"metadata": {"name": "default"}})
    _, made = await session.call("POST", f"{DEFAULT}/pods", on_host_network())
    assert made["spec"]["containers"][0]["ports"][0]["hostPort"] == 80
    _, refusal = await session.call("POST", f"{DEFAULT}/pods", on_host_network(hostPort=81))
    assert refusal["message"].endswith(
        "hostPort: Invalid value: 81: must match `containerPort` when `hostNetwork` is true"
    )


@pytest.mark.parametrize(
    ("query", "name", "version", "status"),
    [
        ("", "a", "0", 201),
        ("", "a", "x", 201),
        ("", "a", "5", 500),
        ("", "A", "5", 422),
        ("?dryRun=All", "a", "5", 201),
    ],
)
async def test_the_resource_version_of_a_new_object(
    session: Session, query: str, name: str, version: str, status: int
) -> None:
    body = {"metadata": {"name": name, "resourceVersion": version}}
    assert (await session.call("POST", f"{DEFAULT}/configmaps{query}", body))[0] == status


async def test_an_apply_names_one_undeclared_field_of_a_map(session: Session) -> None:
    body = {"apiVersion": "v1", "kind": "ConfigMap", "x": 1, "y": 1}
    path = f"{DEFAULT}/configmaps/a?fieldManager=m"
    _, refusal = await session.call("PATCH", path, body, content_type=APPLY)
    assert refusal["message"].endswith("Kind=ConfigMap): .x: field not declared in schema")


async def test_the_server_owns_the_status_of_a_definition(
    server: Apiserver, session: Session
) -> None:
    await establish(server, session)
    _, found = await session.call("GET", f"{DEFINITIONS}/{definition()['metadata']['name']}")
    [entry] = [each for each in found["metadata"]["managedFields"] if "subresource" in each]
    assert entry["manager"] == "kube-apiserver"
    assert set(entry["fieldsV1"]["f:status"]) == {"f:acceptedNames", "f:conditions"}


def with_schemas(**properties: Any) -> dict[str, Any]:
    made = definition()
    made["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] |= properties
    return made


async def test_a_new_object_has_the_default_status(server: Apiserver, session: Session) -> None:
    seen = {"seen": {"type": "integer", "maximum": 9}}
    status = {"type": "object", "properties": seen, "default": {"seen": -1}}
    await establish(server, session, with_schemas(status=status))
    await session.call("POST", FOOS, {**foo("a"), "status": {"seen": 1}})
    assert (await session.call("GET", f"{FOOS}/a"))[1]["status"] == {"seen": -1}
    patch = {"status": {"seen": 10}}
    _, refusal = await session.call("PATCH", f"{FOOS}/a/status", patch, content_type=MERGE)
    assert "status.seen: Invalid value: 10: seen in body should be" in refusal["message"]


async def test_an_update_beyond_the_range_of_a_format(server: Apiserver, session: Session) -> None:
    await establish(server, session, with_schemas(size={"type": "integer", "format": "int32"}))
    await session.call("POST", FOOS, foo("a"))
    status, _ = await session.call("PATCH", f"{FOOS}/a", {"size": 2**40}, content_type=MERGE)
    assert status == 422


async def test_a_response_has_only_what_was_stored(server: Apiserver, session: Session) -> None:
    made = definition()
    [richer] = with_schemas(size={"type": "integer"})["spec"]["versions"]
    made["spec"]["versions"].append({**richer, "name": "v2", "storage": False})
    await establish(server, session, made)
    body = {**foo("a"), "apiVersion": "rec.io/v2", "size": 1}
    status, stored = await session.call("POST", FOOS.replace("/v1/", "/v2/"), body)
    assert (status, stored["apiVersion"], stored.get("size")) == (201, "rec.io/v2", None)


async def test_a_merge_patch_drops_nulls_in_items(server: Apiserver, session: Session) -> None:
    await establish(server, session)
    await session.call("POST", FOOS, foo("a"))
    patch = {"status": {"items": [{"a": None}, None]}}
    _, changed = await session.call("PATCH", f"{FOOS}/a/status", patch, content_type=MERGE)
    assert changed["status"] == {"items": [{}, None]}


async def test_only_pods_need_the_image_of_a_volume(session: Session) -> None:
    pod = on_host_network()
    pod["spec"]["volumes"] = [{"name": "v", "image": {}}]
    body = {"metadata": {"name": "a"}, "template": pod}
    assert (await session.call("POST", f"{DEFAULT}/podtemplates", body))[0] == 201
    await session.call("POST", f"{DEFAULT}/serviceaccounts", {"metadata": {"name": "default"}})
    _, refusal = await session.call("POST", f"{DEFAULT}/pods", pod)
    assert refusal["message"].endswith("spec.volumes[0].image.reference: Required value")


async def test_the_binding_for_extension_servers_has_its_usual_name(session: Session) -> None:
    role = "extension-apiserver-authentication-reader"
    bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system/rolebindings"
    _, found = await session.call("GET", f"{bindings}/system::{role}")
    assert found["roleRef"]["name"] == role
