"""A sync of a pod refreshes its volumes, long before the periodic refresh would."""

import pytest

from k8slite.api.kinds import CONFIG_MAPS, PODS
from k8slite.kubelet.config import KubeletTimings
from tests.k8slite.kubelet.test_kubelet_real import ROOT, config_map, log_of, open_real, root  # noqa: F401
from tests.k8slite.kubelet.world import KubeletApi, container, pod

pytestmark = [pytest.mark.machine, pytest.mark.slow]


@pytest.mark.parametrize("cause", ["readiness", "annotation"])
async def test_a_sync_of_the_pod_refreshes_its_config_maps(cause, root):  # noqa: F811
    api = KubeletApi()
    api.add(CONFIG_MAPS, config_map("cm", key="old"))
    script = f"while ! grep new {ROOT}/cm/key; do sleep 0.05; done; sleep 1000"
    probe = {"exec": {"command": ["cat", str(root / "go")]}, "periodSeconds": 1}
    mounts = [{"name": "cm", "mountPath": "/cm"}]
    one = container("c", "sh", "-c", script, volumeMounts=mounts, readinessProbe=probe)
    async with open_real("process", root, api, timings=KubeletTimings(resync=3600)) as node:
        api.add(PODS, pod(containers=[one], volumes=[{"name": "cm", "configMap": {"name": "cm"}}]))
        await node.until(lambda: "Unhealthy" in dict(api.events()))
        api.change(CONFIG_MAPS, "default/cm", lambda cm: cm["data"].update(key="new"))
        if cause == "readiness":
            (root / "go").touch()
        else:
            api.change(PODS, "default/p", lambda p: p["metadata"].update(annotations={"a": "b"}))
        await node.until(lambda: "new" in log_of(root))
