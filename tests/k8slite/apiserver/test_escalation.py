"""RBAC escalation: nobody can grant permissions they lack. Modelled on Kubernetes' own test."""

from __future__ import annotations

import pytest

from k8slite.api.helpers.rbac import uncovered
from k8slite.api.meta import Obj
from tests.k8slite.apiserver.support import ALICE, Session

GROUP = "rbac.authorization.k8s.io"
ROLES = f"/apis/{GROUP}/v1"
SPACE = f"{ROLES}/namespaces/default"
JOBS = {"apiGroups": ["batch"], "resources": ["*"], "verbs": ["*"]}
WRITES_ROLES: Obj = {"apiGroups": [GROUP], "resources": ["*"], "verbs": ["create", "patch", "get"]}
MERGE = "application/merge-patch+json"


def role(name: str, *rules: Obj, **more: Obj) -> Obj:
    return {"metadata": {"name": name}, "rules": list(rules), **more}


def binding(name: str, to: str, who: str = "bob", kind: str = "ClusterRole") -> Obj:
    return {
        "metadata": {"name": name},
        "roleRef": {"apiGroup": GROUP, "kind": kind, "name": to},
        "subjects": [{"kind": "User", "apiGroup": GROUP, "name": who}],
    }


def verb(name: str, resource: str, *names: str) -> Obj:
    rule: Obj = {"apiGroups": [GROUP], "resources": [resource], "verbs": [name]}
    return {**rule, "resourceNames": list(names)} if names else rule


async def let(session: Session, space: str, *rules: Obj) -> None:
    """Let Alice write roles and bindings, and grant her these rules."""
    assert (await session.call("POST", f"{ROLES}/clusterroles", role("jobs", JOBS)))[0] == 201
    given = role("given", WRITES_ROLES, *rules)
    assert (await session.call("POST", f"{ROLES}/clusterroles", given))[0] == 201
    path = f"{space}/{'rolebindings' if 'namespaces' in space else 'clusterrolebindings'}"
    assert (await session.call("POST", path, binding("given", "given", "alice")))[0] == 201


@pytest.mark.parametrize(
    ("space", "rules", "here", "everywhere"),
    [
        (ROLES, (), 403, 403),
        (ROLES, (JOBS,), 201, 201),
        (ROLES, (verb("bind", "clusterroles"),), 201, 201),
        (ROLES, (verb("bind", "clusterroles", "jobs"),), 201, 201),
        (ROLES, (verb("bind", "clusterroles", "other"),), 403, 403),
        (SPACE, (JOBS,), 201, 403),
        (SPACE, (verb("bind", "clusterroles"),), 201, 403),
    ],
)
async def test_who_may_bind(
    session: Session, space: str, rules: tuple[Obj, ...], here: int, everywhere: int
) -> None:
    await let(session, space, *rules)
    for path, code in (
        (f"{SPACE}/rolebindings", here),
        (f"{ROLES}/clusterrolebindings", everywhere),
    ):
        status, answer = await session.call("POST", path, binding("b", "jobs"), token=ALICE)
        assert status == code, answer


async def test_a_role_that_is_not_there(session: Session) -> None:
    await let(session, SPACE, JOBS, verb("bind", "clusterroles", "later"))
    path = f"{SPACE}/rolebindings"
    for to, code in (("later", 201), ("none", 404)):
        assert (await session.call("POST", path, binding(to, to), token=ALICE))[0] == code


async def test_who_may_write_a_role(session: Session) -> None:
    pods = {"apiGroups": [""], "resources": ["pods", "pods/log"], "verbs": ["get", "list"]}
    await let(session, SPACE, pods, verb("escalate", "roles", "free"))
    path = f"{SPACE}/roles"
    less = {**pods, "resourceNames": ["a"]}
    assert (await session.call("POST", path, role("less", less), token=ALICE))[0] == 201
    more = {**pods, "verbs": ["get", "list", "delete"]}
    status, answer = await session.call("POST", path, role("more", more), token=ALICE)
    assert (status, answer["message"]) == (
        403,
        f'roles.{GROUP} "more" is forbidden: user "alice" (groups=["devs" "system:authenticated"]) '
        "is attempting to grant RBAC permissions not currently held:\n"
        '{APIGroups:[""], Resources:["pods"], Verbs:["delete"]}\n'
        '{APIGroups:[""], Resources:["pods/log"], Verbs:["delete"]}',
    )
    patch = {"rules": [more]}
    for name, code in (("less", 403), ("free", 200)):
        await session.call("POST", path, role(name, less))
        change = await session.call(
            "PATCH", f"{path}/{name}", patch, content_type=MERGE, token=ALICE
        )
        assert change[0] == code, change
    # Changing only finalizers, as the garbage collector does, needs no further permissions.
    assert (await session.call("POST", path, role("rich", more)))[0] == 201
    body = {"metadata": {"finalizers": ["a.b/c"]}}
    for patch, code in ((body, 200), ({"metadata": {"labels": {"a": "b"}}}, 403)):
        status, _ = await session.call(
            "PATCH", f"{path}/rich", patch, content_type=MERGE, token=ALICE
        )
        assert status == code


async def test_only_who_may_do_all_gathers_roles(session: Session) -> None:
    await let(session, ROLES, JOBS)
    gathers = {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}
    body = role("all", aggregationRule=gathers)
    status, answer = await session.call("POST", f"{ROLES}/clusterroles", body, token=ALICE)
    assert status == 403
    assert answer["message"].endswith(
        "must have cluster-admin privileges to use the aggregationRule"
    )
    everything = binding("admin", "cluster-admin", "alice")
    assert (await session.call("POST", f"{ROLES}/clusterrolebindings", everything))[0] == 201
    assert (await session.call("POST", f"{ROLES}/clusterroles", body, token=ALICE))[0] == 201


async def test_what_a_role_gathers_counts(session: Session) -> None:
    """This holds even before a controller has written the aggregated rules into the role."""
    await let(session, SPACE, JOBS)
    status, answer = await session.call(
        "POST", f"{SPACE}/rolebindings", binding("b", "view"), token=ALICE
    )
    assert status == 403, answer


async def test_who_administers_a_namespace_shares_it(session: Session) -> None:
    made = await session.call("POST", f"{SPACE}/rolebindings", binding("admin", "admin", "alice"))
    assert made[0] == 201
    for to, code in (("view", 201), ("edit", 201), ("admin", 201), ("cluster-admin", 403)):
        status, answer = await session.call(
            "POST", f"{SPACE}/rolebindings", binding(f"to-{to}", to), token=ALICE
        )
        assert status == code, answer


async def test_the_right_to_a_namespace_is_none_to_the_cluster(session: Session) -> None:
    """Full permissions in a namespace give no access to cluster-scoped objects through its path."""
    every: Obj = {"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}
    assert (await session.call("POST", f"{SPACE}/roles", role("owner", every)))[0] == 201
    owner = binding("owner", "owner", "alice", "Role")
    assert (await session.call("POST", f"{SPACE}/rolebindings", owner))[0] == 201
    for method, path, body in (
        ("GET", f"{SPACE}/clusterroles", None),
        ("POST", f"{SPACE}/clusterroles", role("mine")),
        ("DELETE", f"{SPACE}/clusterroles/view", None),
        ("GET", "/api/v1/namespaces/default/nodes", None),
    ):
        assert (await session.call(method, path, body, token=ALICE))[0] == 404
    assert (await session.call("GET", f"{SPACE}/roles", token=ALICE))[0] == 200
    assert (await session.call("GET", f"{ROLES}/clusterroles/view"))[0] == 200


def test_a_billion_combinations_are_not_compared() -> None:
    words = [str(number) for number in range(1000)]
    rule = {"apiGroups": words, "resources": words, "verbs": words}
    assert uncovered([], [rule])
    assert not uncovered([rule], [rule])
