"""Component statuses: from a query of the store, and the Leases of scheduler and controllers."""

from __future__ import annotations

from k8slite.api.meta import format_micro_time
from tests.k8slite.apiserver.support import open_session, open_test_apiserver

PATH = "/api/v1/componentstatuses"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"


async def test_who_leads_is_healthy() -> None:
    async with open_test_apiserver() as server, open_session(server) as session:

        async def look() -> dict[str, str]:
            status, answer = await session.call("GET", PATH)
            assert (status, answer["kind"]) == (200, "ComponentStatusList")
            return {
                each["metadata"]["name"]: each["conditions"][0].get("error", "")
                for each in answer["items"]
            }

        assert await look() == {
            "controller-manager": "nobody holds the lease kube-controller-manager",
            "etcd-0": "",
            "scheduler": "nobody holds the lease kube-scheduler",
        }
        now = server.core.now()
        for name, renewed in (("kube-scheduler", now), ("kube-controller-manager", now - 60)):
            time = format_micro_time(renewed)
            spec = {"holderIdentity": "a", "leaseDurationSeconds": 15, "renewTime": time}
            lease = {"metadata": {"name": name}, "spec": spec}
            assert (await session.call("POST", LEASES, lease))[0] == 201
        found = await look()
        assert found["scheduler"] == ""
        assert found["controller-manager"].startswith("the lease kube-controller-manager was last")
        chosen = f"{PATH}?fieldSelector=metadata.name=scheduler"
        [one] = (await session.call("GET", chosen))[1]["items"]
        assert (await session.call("GET", f"{PATH}/scheduler"))[1].items() > one.items()
        status, refusal = await session.call("GET", f"{PATH}/none")
        assert (status, refusal["message"]) == (500, "Component not found: none")
