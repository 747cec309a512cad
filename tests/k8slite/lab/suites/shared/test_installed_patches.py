"""Patches for objects without a manifest: those of `--setup`, and those of a user's cluster."""

import copy
import json
from types import SimpleNamespace

import pytest
import trio

from k8slite.api.kinds import by_gvk
from k8slite.lab.journal.fixes import SetField, Target
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.suites.shared import components, waiting
from k8slite.lab.suites.shared.clusters import SuiteClusters
from k8slite.lab.suites.shared.components import Component, Patch
from k8slite.lab.suites.shared.patches import extended
from k8slite.testing import open_light
from tests.k8slite.lab.suites.shared.test_kustomize import REPEATS, placed
from tests.k8slite.lab.suites.shared.test_patches import web

RESTART = {"spec": {"template": {"metadata": {"annotations": {"restart": "1"}}}}}
OLD_POD_ENDS = 7.0


@pytest.fixture(scope="module")
def light(tmp_path_factory):
    file = tmp_path_factory.mktemp("manifests") / "web.json"
    with open_light() as cluster:
        for name in ("shop", "billing"):
            cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
            workload = placed(name, web({"ports": REPEATS["ports"]}, replicas=0))
            file.write_text(json.dumps(workload))
            cluster.kubectl("create", "-f", str(file))
        yield cluster


class Api:
    """Its Deployment is ready all along, but the old pod takes a while to end."""

    def __init__(self):
        self.patched = []
        self.deployment = {**web(), "status": {"readyReplicas": 1}}
        self.deployment["metadata"]["namespace"] = "default"

    async def get(self, kind, name, namespace):
        return copy.deepcopy(self.deployment) if kind.kind == "Deployment" else {}

    async def patch(self, kind, name, namespace, body, **_):
        self.patched.append(kind.kind)
        return Patch("", {}, body).apply(self.deployment) if kind.kind == "Deployment" else {}

    async def list(self, kind, namespace):
        uid = "old" if trio.current_time() < OLD_POD_ENDS else "new"
        metadata = {"name": uid, "uid": uid, "namespace": "default", "labels": {"app": "web"}}
        metadata["ownerReferences"] = [{"controller": True}]
        return SimpleNamespace(items=[{"metadata": metadata, "status": {"phase": "Running"}}])


async def test_a_workload_is_patched_last_and_its_old_pods_are_awaited(autojump_clock, monkeypatch):
    async def never():
        return False

    async def kind_named(client, word):
        return by_gvk("apps/v1", "Deployment") if "." in word else by_gvk("v1", word)

    monkeypatch.setattr(components, "kind_named", kind_named)
    silent = SimpleNamespace(is_time_to_tell=never, is_hopeless=False)
    monkeypatch.setattr(waiting, "Startup", lambda client, is_awaited: silent)
    patches = [
        Patch("a", {"group": "apps", "kind": "Deployment", "name": "web"}, RESTART),
        Patch("b", {"kind": "ConfigMap", "name": "web"}, {"data": {"a": "b"}}),
    ]
    api = Api()
    await Component().send(patches, "", waiting.Waiter(), api)
    assert api.patched == ["ConfigMap", "Deployment"]
    assert trio.current_time() >= OLD_POD_ENDS


@pytest.mark.slow
@pytest.mark.tool("kubectl")
@pytest.mark.parametrize(("flag", "named"), [("", "shop"), ("shop", None)])
def test_a_patch_for_a_users_cluster_follows_the_deployed_object(flag, named, light):
    flags = SimpleNamespace(name=light.name, namespace=flag)
    change = SetField(
        Target("apps/v1", "Deployment", "shop", "web"), ("spec", "paused"), None, True
    )
    definitions = SuiteClusters(flags, None, Passwords()).definitions([change.target])
    (patch,) = extended(Component(), [change], definitions).patches
    assert patch.target.get("namespace") == named
    assert patch.body == [{"op": "add", "path": "/spec/paused", "value": True}]
