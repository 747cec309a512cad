"""Pod Security admission: pods are refused, templates cause warnings, labels are validated."""

from __future__ import annotations

from typing import Any

from tests.k8slite.apiserver.support import open_session, open_test_apiserver, pod

SPACE = "/api/v1/namespaces/default"
LABEL = "pod-security.kubernetes.io/enforce"


async def test_a_namespace_says_what_its_pods_may() -> None:
    async with open_test_apiserver() as server, open_session(server) as session:

        async def label(value: str) -> tuple[int, dict[str, Any]]:
            space = (await session.call("GET", SPACE))[1]
            space["metadata"].setdefault("labels", {})[LABEL] = value
            return await session.call("PUT", SPACE, space)

        bold = pod("before")
        bold["spec"]["hostNetwork"] = True
        assert (await session.call("POST", f"{SPACE}/pods", bold))[0] == 201
        status, answer = await label("strict")
        assert status == 422
        assert answer["details"]["causes"][0]["field"] == f"metadata.labels[{LABEL}]"
        assert (await label("baseline"))[0] == 200

        bold["metadata"] = {"name": "after"}
        status, answer = await session.call("POST", f"{SPACE}/pods", bold)
        assert status == 403
        assert answer["message"] == (
            'pods "after" is forbidden: violates PodSecurity "baseline:latest": '
            "host namespaces (hostNetwork=true)"
        )
        assert (await session.call("POST", f"{SPACE}/pods", pod("plain")))[0] == 201
        template = {"metadata": {"labels": {"a": "b"}}, "spec": bold["spec"]}
        spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
        sets = "/apis/apps/v1/namespaces/default/replicasets"
        body = {"metadata": {"name": "set"}, "spec": spec}
        assert (await session.call("POST", sets, body))[0] == 201

        made = (await session.call("GET", f"{SPACE}/pods/before"))[1]
        made["metadata"]["labels"] = {"still": "changeable"}
        status, made = await session.call("PUT", f"{SPACE}/pods/before", made)
        assert status == 200
        made["spec"]["containers"][0]["image"] = "another"
        assert (await session.call("PUT", f"{SPACE}/pods/before", made))[0] == 403
