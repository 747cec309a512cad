"""A read-only claim is read-only, and a volume whose path is missing is not created."""

import pytest

from k8slite.api.kinds import PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.kubelet.volumes.objects import fetch_claims
from k8slite.kubelet.volumes.volume_files import set_up_volume
from k8slite.kubelet.volumes.volumes import content_of, is_read_only
from tests.k8slite.client.fake_api import FakeApi

CSI = {"csi": {"driver": "d", "volumeHandle": "h"}, "accessModes": ["ReadWriteOnce"]}


async def contents(spec, *read_only):
    """Return each volume and its content, for a pod that uses one claim several times."""
    api = FakeApi()
    api.add(PERSISTENT_VOLUMES, {"metadata": {"name": "v"}, "spec": spec})
    claim = {"metadata": {"namespace": "a", "name": "c"}, "spec": {"volumeName": "v"}}
    api.add(PERSISTENT_VOLUME_CLAIMS, claim)
    volumes = [
        {"name": f"v{number}", "persistentVolumeClaim": {"claimName": "c", "readOnly": flag}}
        for number, flag in enumerate(read_only)
    ]
    pod = {"metadata": {"namespace": "a", "name": "p"}, "spec": {"volumes": volumes}}
    claims = await fetch_claims(api, pod)
    unused = dict.fromkeys(("sources", "tokens", "node", "pod_ip", "allowance"))
    return [(each, content_of(pod, each, claims=claims, **unused)) for each in volumes]


@pytest.mark.parametrize(
    "spec",
    [
        {"hostPath": {"path": "/a"}},
        {"local": {"path": "/a"}},
        {"local": {"path": "/a"}, "volumeMode": "Block"},
        CSI,
    ],
)
@pytest.mark.parametrize("flags", [(True,), (False,), (True, False), (False, True)])
async def test_each_use_of_a_claim_is_read_only_if_it_says_so(spec, flags):
    assert tuple(is_read_only(*each) for each in await contents(spec, *flags)) == flags


@pytest.mark.parametrize(
    "spec",
    [
        {"local": {"path": "/a"}, "mountOptions": ["ro"]},
        CSI | {"csi": CSI["csi"] | {"readOnly": True}},
    ],
)
async def test_a_read_only_volume_is_read_only_for_every_claim(spec):
    assert is_read_only(*(await contents(spec, False))[0])


@pytest.mark.parametrize(("kind", "more"), [("local", {}), ("hostPath", {"type": "Directory"})])
async def test_a_missing_directory_is_not_created(kind, more, tmp_path):
    [(_, content)] = await contents({kind: {"path": str(tmp_path / "lost"), **more}}, False)
    with pytest.raises(ConfigFailure, match="lost"):
        set_up_volume(tmp_path, "v0", content)
    assert not (tmp_path / "lost").exists()
