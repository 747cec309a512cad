"""Every step that can destroy the data of an existing pod is found, and no harmless one."""

import pytest

from k8slite.api import meta
from k8slite.cluster.state.layout import Layout
from k8slite.lab.objects.older_volumes import VolumeUsers
from k8slite.lab.objects.volume_origins import empty_dirs_of
from k8slite.lab.suites.shared.contract import scenario_of
from k8slite.lab.worlds.processes.data_guard import _unused_empty_dirs, endangered
from tests.k8slite.lab.experiments.test_users_cluster import claim, manifest
from tests.k8slite.lab.objects.test_older_volumes import stored

TASKS = [{"name": "upgrade", "run": "true"}, {"name": "compact", "exec": "true"}]
APPS = [{"name": "db", "pods": "default/app=db", "maintenance": TASKS}]
EMPTY_DIRS = "disk memory sibling"


def pod(name, app, node, owner, toleration, **volumes):
    metadata = {"labels": {"app": app}, "ownerReferences": [{"uid": owner}]}
    spec = {"nodeName": node, "volumes": [{"name": key, **volumes[key]} for key in volumes]}
    spec["tolerations"] = [{"key": "node.kubernetes.io/not-ready", "tolerationSeconds": toleration}]
    return stored(manifest("pod", name, metadata, spec=spec, status={"phase": "Running"}), name)


EMPTY_DIR = {"emptyDir": {}}
OWN = {
    "disk": EMPTY_DIR,
    "unused": EMPTY_DIR,
    "memory": {"emptyDir": {"medium": "Memory"}},
    "rows": {"persistentVolumeClaim": {"claimName": "rows"}},
}
USERS = VolumeUsers(
    [stored(claim("rows"), "rows")],
    [
        pod("db-0", "db", "node-1", "db", 300, **OWN),
        pod("db-1", "relabeled", "node-1", "db", 300, sibling=EMPTY_DIR),
        pod("web", "web", "node-2", "web", 5, scratch={"ephemeral": {}}),
    ],
    {("db-0", "unused")},
)


@pytest.mark.parametrize(
    ("step", "volumes"),
    [
        ({"kill": "app:db"}, ""),
        ({"kill": "raft-leader"}, ""),
        ({"maintenance": "compact"}, ""),
        ({"maintenance": "backup"}, ""),
        ({"lose-disk": "raft-follower"}, ""),
        ({"lose-disk": "any:db"}, "default/rows disk memory unused"),
        ({"corrupt": "pod:default/db-1"}, "sibling"),
        ({"power-loss": "app:db"}, "memory"),
        ({"maintenance": "evict"}, EMPTY_DIRS),
        ({"maintenance": "reschedule"}, EMPTY_DIRS),
        ({"maintenance": "upgrade"}, EMPTY_DIRS),
        ({"sequence": [{"maintenance": "rolling-restart"}]}, EMPTY_DIRS),
        ({"maintenance": {"task": "drain", "appOnly": True}}, EMPTY_DIRS),
        ({"maintenance": "drain"}, f"default/web-scratch {EMPTY_DIRS}"),
        ({"maintenance": {"task": "drain", "target": "node-2"}}, "default/web-scratch"),
        ({"maintenance": {"task": "delete-pods", "target": "pod:default/db-0"}}, EMPTY_DIRS),
        ({"kill": {"target": "node-2", "for": "4s"}}, ""),
        ({"kill": {"target": "node-1", "for": "1m"}}, ""),
        ({"kill": {"target": "node-1", "for": "6m"}}, EMPTY_DIRS),
        ({"kill": {"target": "zone:a", "for": "1m"}}, "default/web-scratch"),
        ({"pause": {"target": "node-of:db", "for": "inf"}}, "default/web-scratch"),
    ],
    ids=str,
)
def test_a_step_endangers_exactly_the_volumes_that_it_can_destroy(step, volumes):
    scenario = scenario_of("a", {"apps": APPS, "steps": [step]})
    culprits, found = endangered(USERS, scenario, scenario.steps)
    assert " ".join(name.split()[1] for name in found) == volumes
    assert len(culprits) == bool(volumes)


def test_an_empty_dir_is_unused_only_if_it_is_seen_to_have_no_file(tmp_path):
    layout = Layout(tmp_path)
    database = USERS.workloads[0]
    for origin in empty_dirs_of(database, layout):
        (origin.directory / "sub").mkdir(parents=True)
        if origin.name == "disk":
            (origin.directory / "sub" / "file").touch()
    found = _unused_empty_dirs(VolumeUsers([], [database]), layout)
    assert list(found) == [(meta.uid(database), "unused")]
