"""Writes conditional on a Lease: they succeed only while its holder and term are unchanged."""

from __future__ import annotations

import pytest
import trio

from k8slite.api.fencing import LEADERSHIP_LOST, Claim
from k8slite.api.kinds import CONFIG_MAPS, LEASES
from k8slite.api.status import ApiError
from k8slite.client.client import ClientConfig, open_client
from raftkv.base.linux.host import OsHost
from tests.k8slite.apiserver.support import ADMIN, open_test_apiserver

HELD = {
    "metadata": {"name": "boss", "namespace": "kube-system"},
    "spec": {"holderIdentity": "a b/c", "leaseTransitions": 2},
}


async def test_a_claim_is_kept_by_renewals_and_lost_with_the_lease() -> None:
    async with open_test_apiserver() as server:
        config = ClientConfig(endpoints=server.addresses, token=ADMIN)
        async with open_client(config, OsHost("test")) as client:
            lease = await client.create(LEASES, HELD)
            leader = client.claiming(Claim("kube-system", "boss", 2, "a b/c"))
            done = 0

            async def write(worker: int) -> None:
                nonlocal done
                for i in range(20):
                    name = f"m-{worker}-{i}"
                    await leader.create(
                        CONFIG_MAPS, {"metadata": {"name": name}}, namespace="default"
                    )
                    await leader.patch(CONFIG_MAPS, name, "default", {"data": {"a": "b"}})
                    await leader.delete(CONFIG_MAPS, name, "default")
                    done += 1

            async with trio.open_nursery() as nursery:
                for worker in range(8):
                    nursery.start_soon(write, worker)
                while done < 160:  # renewing the Lease makes no write fail
                    lease["spec"]["renewTime"] = f"2023-11-14T22:13:20.{done:06}Z"
                    lease = await client.update(LEASES, lease)
            kept = {"metadata": {"name": "kept"}}
            await client.create(CONFIG_MAPS, kept, namespace="default")
            for change in (
                {"holderIdentity": "z"},
                {"holderIdentity": "a b/c", "leaseTransitions": 3},
            ):
                await client.patch(LEASES, "boss", "kube-system", {"spec": change})
                for write_late in (
                    leader.create(CONFIG_MAPS, {"metadata": {"name": "late"}}, namespace="default"),
                    leader.patch(CONFIG_MAPS, "kept", "default", {"data": {"a": "b"}}),
                    leader.delete(CONFIG_MAPS, "kept", "default"),
                    leader.delete_collection(CONFIG_MAPS, "default"),
                ):
                    with pytest.raises(ApiError) as refused:
                        await write_late
                    assert refused.value.reason == LEADERSHIP_LOST
            assert "data" not in await leader.get(CONFIG_MAPS, "kept", "default")
