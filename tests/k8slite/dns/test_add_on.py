"""CoreDNS takes the Service kube-dns over, and gives it back when it is removed."""

import json

from k8slite.api.kinds import ENDPOINT_SLICES, SERVICES
from k8slite.client.client import ClientConfig, open_client
from k8slite.client.informer import open_informers
from k8slite.dns.dns import open_dns
from raftkv.base.linux.host import OsHost
from tests.k8slite.apiserver.support import ADMIN, open_test_apiserver
from tests.k8slite.dns.test_dns import config
from tests.waiting import until

COREDNS = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "kube-dns", "labels": {"kubernetes.io/name": "CoreDNS"}},
    "spec": {
        "selector": {"k8s-app": "kube-dns"},
        "ports": [
            {"name": "udp-53", "port": 53, "protocol": "UDP", "targetPort": 53},
            {"name": "metrics", "port": 9153, "protocol": "TCP"},
        ],
    },
}


def slice_of(pod):
    endpoint = {"addresses": ["10.0.0.1"], "nodeName": "node-1", "conditions": {"ready": True}}
    return {
        "metadata": {
            "generateName": "kube-dns-",
            "namespace": "kube-system",
            "labels": {"kubernetes.io/service-name": "kube-dns"},
        },
        "addressType": "IPv4",
        "endpoints": [{**endpoint, "targetRef": {"kind": "Pod", "name": pod}}],
    }


async def test_coredns_is_installed_and_removed(monkeypatch):
    monkeypatch.setattr("k8slite.dns.objects.UNINSTALL_SECONDS", 0.1)
    host, told = OsHost("node-1"), []

    async def service():
        return next(iter((await api.list(SERVICES, "kube-system")).items), None)

    async def we_serve():
        slices = (await api.list(ENDPOINT_SLICES, "kube-system")).items
        return any(each["metadata"]["name"] == "kube-dns-node-1" for each in slices)

    async def is_released():
        found = await service()
        return found and await we_serve() and "f:ports" not in json.dumps(found)

    async def is_noticed():
        return told

    async def has_new_port_name():
        own = await api.get(ENDPOINT_SLICES, "kube-dns-node-1", "kube-system")
        return "udp-53" in [port["name"] for port in own["ports"]]

    async def is_handed_over():
        return not await we_serve()

    async with open_test_apiserver(service_cidr="127.96.0.0/16") as server:
        settings = ClientConfig(
            endpoints=server.addresses[:1], token=ADMIN, user_agent="kube-proxy"
        )
        async with (
            open_client(settings, host) as api,
            open_informers(api, host) as informers,
            open_dns(api, config(), host, informers, told.append),
        ):
            await until(is_released)
            await api.create(ENDPOINT_SLICES, slice_of("kube-dns-node-1"))
            path = "/api/v1/namespaces/kube-system/services/kube-dns?fieldManager=kubectl"
            body, apply = json.dumps(COREDNS).encode(), "application/apply-patch+yaml"
            assert (await api.raw("PATCH", path, body, content_type=apply)).status == 200
            await until(is_noticed)
            assert await we_serve(), "no pod of CoreDNS is ready"
            await until(has_new_port_name)

            await api.create(ENDPOINT_SLICES, slice_of("coredns-x7k2p"))
            await until(is_handed_over)
            spec = (await service())["spec"]
            assert spec["internalTrafficPolicy"] == "Cluster"
            assert {(53, 53), (9153, 9153)} <= {(p["port"], p["targetPort"]) for p in spec["ports"]}

            await api.delete(SERVICES, "kube-dns", "kube-system")
            await until(is_released)
            assert "selector" not in (await service())["spec"]
            assert told == [True, False]
