"""The objects that a new server creates pass its own validation."""

from __future__ import annotations

import pytest
import trio

from k8slite.api import defaults, validation
from k8slite.api.helpers.rbac import uncovered
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.apiserver.bootstrap.flow import flow_objects
from k8slite.apiserver.bootstrap.objects import bootstrap
from k8slite.apiserver.server import Apiserver
from tests.k8slite.apiserver.support import ADMIN, Session, open_session, open_test_apiserver


@pytest.mark.parametrize(("kind", "obj"), list(flow_objects()))
def test_flow_schemas_and_levels_are_valid(kind: Kind, obj: Obj) -> None:
    defaults.apply_defaults(kind, obj)
    assert not validation.validate_create(kind, obj)


RBAC = "/apis/rbac.authorization.k8s.io/v1"
FLOW = "/apis/flowcontrol.apiserver.k8s.io/v1"
MERGE = "application/merge-patch+json"


async def test_a_newer_server_adds_what_roles_lack(server: Apiserver, session: Session) -> None:
    node, proxier = (
        f"{RBAC}/clusterroles/system:node",
        f"{RBAC}/clusterrolebindings/system:node-proxier",
    )
    mine: Obj = {"verbs": ["odd"], "apiGroups": ["a.b"], "resources": ["odds"]}
    somebody = {"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": "somebody"}
    scheduler = f"{RBAC}/clusterroles/system:kube-scheduler"
    _, before = await session.call("GET", node)
    _, bound = await session.call("GET", proxier)
    own = {"metadata": {"annotations": {"rbac.authorization.kubernetes.io/autoupdate": "false"}}}
    for path, patch in (
        (node, {"rules": [mine, *before["rules"][:3]]}),
        (proxier, {"subjects": [somebody]}),
        (scheduler, {**own, "rules": []}),
    ):
        assert (await session.call("PATCH", path, patch, content_type=MERGE))[0] == 200
    await server.core.watch_cache.wait_fresh()
    await bootstrap(server.core)
    _, after = await session.call("GET", node)
    assert after["rules"][0] == mine
    assert not uncovered(after["rules"], before["rules"])
    assert len(after["rules"]) == len(before["rules"]) + 1
    _, again = await session.call("GET", proxier)
    assert again["subjects"] == [somebody, *bound["subjects"]]
    assert not (await session.call("GET", scheduler))[1].get("rules")
    await server.core.watch_cache.wait_fresh()
    version = server.core.watch_cache.revision
    await bootstrap(server.core)
    assert await server.core.store.current_revision() == version


async def test_built_in_objects_are_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    """The running server also restores those that were deleted."""
    monkeypatch.setattr("k8slite.apiserver.bootstrap.objects.KEEP_SECONDS", 0.2)
    async with open_test_apiserver() as server, open_session(server, ADMIN) as session:
        await flow_objects_come_back(session)
        path = "/apis/networking.k8s.io/v1/servicecidrs/kubernetes"
        _, old = await session.call("GET", path)
        assert (await session.call("DELETE", path))[0] == 200
        with trio.fail_after(10):
            new: Obj = {}
            while "spec" not in new:
                _, new = await session.call("GET", path)
                await trio.sleep(0.01)
        assert new["spec"] == old["spec"]
        assert new["metadata"]["uid"] != old["metadata"]["uid"]


async def flow_objects_come_back(session: Session) -> None:
    path = f"{FLOW}/flowschemas"
    _, probes = await session.call("GET", f"{path}/probes")
    changed = {"spec": {"matchingPrecedence": 77}}
    assert (await session.call("PATCH", f"{path}/probes", changed, content_type=MERGE))[0] == 200
    assert (await session.call("DELETE", f"{path}/catch-all"))[0] == 200
    own = {"metadata": {"annotations": {"apf.kubernetes.io/autoupdate-spec": "false"}}, **changed}
    assert (await session.call("PATCH", f"{path}/system-nodes", own, content_type=MERGE))[0] == 200
    with trio.fail_after(10):
        while (await session.call("GET", f"{path}/catch-all"))[0] != 200:
            await trio.sleep(0.01)
        after = changed
        while after["spec"] != probes["spec"]:
            _, after = await session.call("GET", f"{path}/probes")
    assert after["metadata"]["generation"] == 3
    _, kept = await session.call("GET", f"{path}/system-nodes")
    assert kept["spec"]["matchingPrecedence"] == 77
