"""The warning for pods that can write to the machine's system directories."""

from types import SimpleNamespace

import pytest

from k8slite.apiserver.admission.host_paths import shared_host_paths
from k8slite.apiserver.config import ApiserverConfig

POD = {
    "spec": {
        "containers": [{"volumeMounts": [{"name": "state"}]}],
        "volumes": [{"name": "state", "hostPath": {"path": "/run/flannel"}}],
    }
}
DAEMON_SET = {"spec": {"template": POD}}


async def warnings_for(new, old=None, **fields):
    warnings = []
    context = SimpleNamespace(config=ApiserverConfig(**{"nodes_share_files": True, **fields}))
    info = SimpleNamespace(subresource="")
    await shared_host_paths(
        SimpleNamespace(context=context, info=info, warn=warnings.append), new, old
    )
    return warnings


@pytest.mark.parametrize(
    "obj", [POD, DAEMON_SET, {"template": POD}, {"spec": {"jobTemplate": DAEMON_SET}}]
)
async def test_pods_and_templates_get_a_warning_that_names_the_option(obj):
    (warning,) = await warnings_for(obj)
    assert "/run/flannel" in warning
    assert "--isolated-nodes" in warning


async def test_there_is_no_warning_for_isolated_nodes_mapped_paths_or_unchanged_volumes():
    assert await warnings_for(POD, nodes_share_files=False) == []
    assert await warnings_for(POD, mapped_host_paths=("/run",)) == []
    assert await warnings_for(POD, POD) == []
