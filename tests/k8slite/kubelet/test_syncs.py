"""A sync of a pod refreshes its volumes, long before the periodic refresh would."""

from contextlib import asynccontextmanager

import pytest
import trio

from k8slite.api.kinds import CONFIG_MAPS, PODS
from k8slite.client.errors import ClientError
from k8slite.kubelet.config import KubeletTimings
from k8slite.kubelet.containers import renewals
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


@asynccontextmanager
async def open_reader(directory, api):
    """Run a pod with the ConfigMaps a and b. Yields its node, and a reader of b's file."""
    for name in "ab":
        api.add(CONFIG_MAPS, config_map(name, key="old"))
    volumes = [{"name": name, "configMap": {"name": name}} for name in "ab"]
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in "ab"]
    one = container("c", "sleep", "1000", volumeMounts=mounts)
    file = directory / "pods/reader/volumes/kubernetes.io~projected/b/key"
    async with open_real("process", directory, api, timings=KubeletTimings(resync=3600)) as node:
        api.add(PODS, pod(uid="reader", containers=[one], volumes=volumes))
        await node.until(lambda: node.condition("Ready") == "True")
        yield node, file.read_text


def change_b(api):
    api.change(CONFIG_MAPS, "default/b", lambda cm: cm["data"].update(key="new"))
    api.change(PODS, "default/p", lambda p: p["metadata"].update(annotations={"a": "b"}))


async def test_an_update_that_outlasts_the_sync_still_arrives(root, monkeypatch):  # noqa: F811
    monkeypatch.setattr(renewals, "WAIT_SECONDS", 0.01)
    api = KubeletApi()
    get = api.get

    async def get_slowly(*arguments):
        await trio.sleep(0.1)
        return await get(*arguments)

    async with open_reader(root, api) as (node, read):
        api.get = get_slowly
        change_b(api)
        await node.until(lambda: read() == "new")


async def test_a_deleted_config_map_does_not_hold_up_other_volumes(root):  # noqa: F811
    api = KubeletApi()
    async with open_reader(root, api) as (node, read):
        await api.delete(CONFIG_MAPS, "a", "default")
        change_b(api)
        await node.until(lambda: read() == "new" and "FailedMount" in dict(api.events()))


async def test_a_failed_update_is_logged_and_keeps_the_files(root, caplog):  # noqa: F811
    api = KubeletApi()
    async with open_reader(root, api) as (node, read):
        api.fault = lambda verb, kind, key: ClientError("no route") if kind is CONFIG_MAPS else None
        change_b(api)
        await node.until(lambda: "volumes not updated pod=default/p: no route" in caplog.text)
        assert read() == "old"
