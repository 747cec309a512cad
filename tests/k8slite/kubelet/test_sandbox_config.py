"""What the kubelet tells a pod's network about the pod."""

from types import SimpleNamespace

from k8slite.kubelet.containers.sandbox import sandbox_config
from k8slite.kubelet.runtime.interface import Features
from tests.k8slite.kubelet.world import config, pod


async def test_the_network_learns_the_pods_annotations_and_dns_settings():
    wanted = {"nameservers": ["192.0.2.1"], "searches": ["a.b"], "options": [{"name": "edns0"}]}
    one = pod(dnsPolicy="None", dnsConfig=wanted)
    one["metadata"]["annotations"] = {"kubernetes.io/egress-bandwidth": "1M"}
    runtime = SimpleNamespace(features=Features(mounts=True, real_processes=True, limits=True))
    context = SimpleNamespace(config=config(), runtime=runtime, on_disk=True)
    described = (await sandbox_config(context, one, 0)).described()
    assert described["annotations"] == one["metadata"]["annotations"]
    assert described["dns"] == {"servers": ["192.0.2.1"], "searches": ["a.b"], "options": ["edns0"]}
