"""Admission plugins: the list of names, and the behaviour of those that are off by default."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from k8slite.apiserver.admission_configuration import read_admission
from k8slite.apiserver.admission_plugins import Plugins
from tests.k8slite.apiserver.support import Session, open_session, open_test_apiserver

CORE = "/api/v1/namespaces"
PODS, SERVICES = f"{CORE}/default/pods", f"{CORE}/default/services"
EVENTS = f"{CORE}/default/events"
MERGE = "application/merge-patch+json"


@asynccontextmanager
async def having(*plugins: str, **config: Any) -> AsyncIterator[Session]:
    async with (
        open_test_apiserver(enabled_plugins=plugins, **config) as server,
        open_session(server) as session,
    ):
        yield session


def pod(name: str, **spec: Any) -> dict[str, Any]:
    containers = [{"name": "c", "image": "i:1"}]
    return {"metadata": {"name": name}, "spec": {"containers": containers, **spec}}


def test_names_are_checked() -> None:
    for enabled, disabled, why in (
        (["Nope"], [], 'there is no admission plugin "Nope"; there are AlwaysPullImages, '),
        ([], ["ResourceQuota"], "ResourceQuota can't be disabled"),
    ):
        with pytest.raises(ValueError, match=why):
            Plugins(enabled, disabled)


async def test_what_changes_pods() -> None:
    devices = {"requests": {"a.b/gpu": "1"}, "limits": {"a.b/gpu": "1"}}
    body = pod("a", containers=[{"name": "c", "image": "i:1", "resources": devices}])
    async with having("AlwaysPullImages", "ExtendedResourceToleration") as session:
        status, made = await session.call("POST", PODS, body)
        assert status == 201, made
        assert made["spec"]["containers"][0]["imagePullPolicy"] == "Always"
        assert {"key": "a.b/gpu", "operator": "Exists", "effect": "NoSchedule"} in (
            made["spec"]["tolerations"]
        )


async def test_namespaces_select_nodes_and_come_by_themselves() -> None:
    async with having("PodNodeSelector", "NamespaceAutoProvision") as session:
        notes = {"scheduler.alpha.kubernetes.io/node-selector": "disk=ssd"}
        body = {"metadata": {"annotations": notes}}
        path = f"{CORE}/default"
        assert (await session.call("PATCH", path, body, content_type=MERGE))[0] == 200
        status, made = await session.call("POST", PODS, pod("a", nodeSelector={"zone": "a"}))
        assert (status, made["spec"]["nodeSelector"]) == (201, {"disk": "ssd", "zone": "a"})
        status, refused = await session.call("POST", PODS, pod("b", nodeSelector={"disk": "hdd"}))
        assert status == 403
        assert "conflicts with its namespace node label selector" in refused["message"]

        body = {"metadata": {"name": "c"}}
        assert (await session.call("POST", f"{CORE}/new/configmaps", body))[0] == 201
        assert (await session.call("GET", f"{CORE}/new"))[0] == 200


async def test_no_new_external_ips() -> None:
    def service(*ips: str) -> dict[str, Any]:
        spec = {"ports": [{"port": 80}], "externalIPs": [*ips]}
        return {"metadata": {"name": "s"}, "spec": spec}

    async with having("DenyServiceExternalIPs") as session:
        assert (await session.call("POST", SERVICES, service("192.0.2.1")))[0] == 403
        assert (await session.call("POST", SERVICES, service()))[0] == 201


async def test_owners_are_set_by_who_may_delete() -> None:
    async with having("OwnerReferencesPermissionEnforcement") as session:
        roles = "/apis/rbac.authorization.k8s.io/v1"
        maps, secrets = f"{CORE}/default/configmaps", f"{CORE}/default/secrets"
        rules = [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create"]}]
        role = {"metadata": {"name": "r"}, "rules": rules}
        group = "rbac.authorization.k8s.io"
        binding = {
            "metadata": {"name": "b"},
            "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "r"},
            "subjects": [{"apiGroup": group, "kind": "User", "name": "alice"}],
        }
        assert (await session.call("POST", f"{roles}/clusterroles", role))[0] == 201
        assert (await session.call("POST", f"{roles}/clusterrolebindings", binding))[0] == 201
        _, owner = await session.call("POST", secrets, {"metadata": {"name": "owner"}})
        reference = {
            "apiVersion": "v1",
            "kind": "Secret",
            "name": "owner",
            "uid": owner["metadata"]["uid"],
            "blockOwnerDeletion": True,
        }
        body = {"metadata": {"name": "owned", "ownerReferences": [reference]}}
        for more, why in (
            ({"resources": ["configmaps"], "verbs": ["delete"]}, "on a resource you can't delete"),
            ({"resources": ["secrets/finalizers"], "verbs": ["update"]}, "can't set finalizers on"),
        ):
            status, refused = await session.call("POST", maps, body, token="alice-token")
            assert status == 403
            assert why in refused["message"]
            rules.append({"apiGroups": [""], **more})
            assert (await session.call("PUT", f"{roles}/clusterroles/r", role))[0] == 200
        assert (await session.call("POST", maps, body, token="alice-token"))[0] == 201


CONFIGURATION = """
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1
    kind: PodSecurityConfiguration
    defaults: {enforce: baseline, enforce-version: latest}
    exemptions: {namespaces: [trusted]}
- name: EventRateLimit
  path: events.yaml
"""
LIMITS = """
apiVersion: eventratelimit.admission.k8s.io/v1alpha1
kind: Configuration
limits:
- {type: Namespace, qps: 1, burst: 2}
"""


async def test_plugins_by_a_file(tmp_path: Path) -> None:
    file = tmp_path / "admission.yaml"
    file.write_text(CONFIGURATION)
    (tmp_path / "events.yaml").write_text(LIMITS)
    async with having("EventRateLimit", admission_config=str(file)) as session:
        for name in ("trusted", "other"):
            assert (await session.call("POST", CORE, {"metadata": {"name": name}}))[0] == 201
            account = {"metadata": {"name": "default"}}
            assert (await session.call("POST", f"{CORE}/{name}/serviceaccounts", account))[0] == 201
        body = pod("a", hostNetwork=True)
        status, refused = await session.call("POST", f"{CORE}/other/pods", body)
        assert status == 403
        assert 'violates PodSecurity "baseline:latest"' in refused["message"]
        assert (await session.call("POST", f"{CORE}/trusted/pods", body))[0] == 201

        about = {"kind": "Pod", "namespace": "default", "name": "a"}
        codes = []
        for number in range(4):
            event = {"metadata": {"name": f"e{number}"}, "involvedObject": about}
            codes.append((await session.call("POST", EVENTS, event))[0])
        assert codes[:2] == [201, 201]
        assert 429 in codes


LIMITED = """
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: ResourceQuota
  configuration:
    apiVersion: apiserver.config.k8s.io/v1
    kind: ResourceQuotaConfiguration
    limitedResources:
    - resource: pods
      matchContains: [requests.cpu]
      matchScopes: [{scopeName: PriorityClass, operator: In, values: [system-node-critical]}]
"""


async def test_what_only_a_quota_allows(tmp_path: Path) -> None:
    file = tmp_path / "admission.yaml"
    file.write_text(LIMITED)
    async with having(admission_config=str(file)) as session:
        space = f"{CORE}/default"
        greedy = pod("greedy")
        greedy["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "1"}}
        urgent = pod("urgent", priorityClassName="system-node-critical")
        assert (await session.call("POST", f"{space}/pods", pod("modest")))[0] == 201
        for body, code, why in (
            (
                greedy,
                403,
                'pods "greedy" is forbidden: insufficient quota to consume: requests.cpu',
            ),
            (
                urgent,
                500,
                "insufficient quota to match these scopes: "
                "[{PriorityClass In [system-node-critical]}]",
            ),
        ):
            status, refused = await session.call("POST", f"{space}/pods", body)
            assert (status, refused["message"]) == (code, why)
        scopes = {
            "scopeSelector": {
                "matchExpressions": [{"scopeName": "PriorityClass", "operator": "Exists"}]
            }
        }
        for name, hard, more in (("a", "requests.cpu", {}), ("b", "pods", scopes)):
            quota = {"metadata": {"name": name}, "spec": {"hard": {hard: "9"}, **more}}
            _, made = await session.call("POST", f"{space}/resourcequotas", quota)
            made["status"] = {"hard": {hard: "9"}, "used": {hard: "0"}}
            await session.call("PUT", f"{space}/resourcequotas/{name}/status", made)
        assert (await session.call("POST", f"{space}/pods", greedy))[0] == 201
        urgent["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "1"}}
        assert (await session.call("POST", f"{space}/pods", urgent))[0] == 201


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (LIMITED.replace("resource: pods", "apiGroup: apps"), "limitedResources.0..resource: must"),
        ("a: b", "must be apiserver.config.k8s.io/v1, Kind=AdmissionConfiguration"),
        (CONFIGURATION.replace("PodSecurity\n", "Other\n"), 'plugins.0..name: "Other" takes no'),
        (CONFIGURATION.replace("enforce: baseline", "enforce: b"), "must be one of"),
        (CONFIGURATION.replace("enforce: baseline", "force: b"), "unknown field 'force'"),
        (CONFIGURATION.replace("path: events.yaml", "configuration: {}"), "at least one must be"),
        (CONFIGURATION.replace("path: events.yaml", ""), "configuration or path must be given"),
    ],
)
def test_a_wrong_file_is_told(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        read_admission(text)


@pytest.mark.parametrize("disabled", [(), ("TaintNodesByCondition",)])
async def test_new_nodes_are_tainted_unless_that_is_disabled(disabled: tuple[str, ...]) -> None:
    async with (
        open_test_apiserver(disabled_plugins=disabled) as server,
        open_session(server) as session,
    ):
        _, node = await session.call("POST", "/api/v1/nodes", {"metadata": {"name": "a"}})
        assert ("taints" in node["spec"]) != bool(disabled)
