"""`k8slite chaos database --name` on a real Redis that holds a user's data."""

import json
import subprocess
from functools import partial

import pytest

from k8slite.lab.scenario.values import WantedCluster
from k8slite.lab.worlds.processes import clusters
from raftkv.base.python import module_command

pytestmark = [
    pytest.mark.long,
    pytest.mark.root,
    pytest.mark.slow,
    pytest.mark.tool("runc"),
    pytest.mark.tool("kubectl"),
    pytest.mark.tool("redis-server"),
]
PASSWORD = "correct-horse-battery"
MANIFESTS = f"""
{{apiVersion: v1, kind: Secret, metadata: {{name: db}}, stringData: {{PASSWORD: {PASSWORD}}}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: db}}
spec:
  selector: {{matchLabels: {{app: db}}}}
  updateStrategy: {{type: OnDelete}}
  template:
    metadata: {{labels: {{app: db}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {{name: exporter, image: "redis:local", command: [sleep, "1000"]}}
      - name: redis
        image: redis:local
        command: [redis-server, --dir, /data, --appendonly, "yes", --requirepass, $(PASSWORD)]
        # With everysec, Redis holds writes back while a slow sync runs, and a crash loses them.
        args: [--appendfsync, always]
        env: [{{name: ALLOW_EMPTY_ROOT_PASSWORD, value: "yes"}}]
        envFrom: [{{secretRef: {{name: db}}}}]
        volumeMounts: [{{name: data, mountPath: /data}}]
  volumeClaimTemplates:
  - metadata: {{name: data}}
    spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 10Mi}}}}}}
"""
run = partial(subprocess.run, capture_output=True, text=True)


def test_a_users_database_is_hit_only_on_request_and_keeps_its_data(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    spec = clusters.plan_cluster(WantedCluster(control_planes=1, nodes=1))
    with clusters.open_new_cluster(spec, False, print) as layout:

        def k8slite(*words):
            return run(module_command("k8slite.cli.main", *words, "--name", spec.name))

        def kubectl(*words, **options):
            command = ["kubectl", "--kubeconfig", layout.kubeconfig, *words]
            return run(command, check=True, **options).stdout

        redis = partial(kubectl, "exec", "db-0", "-c", "redis", "--", "redis-cli", "-a", PASSWORD)
        programs = ["--program", "redis-server", "--program", "redis-cli"]
        k8slite("image", "build-rootfs", "redis:local", *programs).check_returncode()
        kubectl("apply", "--validate=false", "-f", "-", input=MANIFESTS)
        refused = k8slite("chaos", "database")
        assert refused.returncode == 2, refused.stdout + refused.stderr
        assert "data-db-0" in refused.stderr
        assert "--allow-data-loss" in refused.stderr
        assert "appendonly=yes" in refused.stderr, "a wrong guess at the password hides no word"

        redis("set", "mine", "1")
        ran = k8slite("chaos", "database", "--allow-data-loss", "--only", "crash", "-o", "json")
        (row,) = json.loads(ran.stdout)["tests"]
        assert row["result"] in ("pass", "inconclusive"), row["reason"]  # a busy machine may starve
        assert row["lost"] == 0
        assert PASSWORD not in ran.stdout + ran.stderr
        assert redis("keys", "*").split() == ["mine"]
        statuses = json.loads(kubectl("get", "pod/db-0", "-o", "json"))["status"][
            "containerStatuses"
        ]
        assert {s["name"]: s["restartCount"] for s in statuses} == {"exporter": 0, "redis": 1}
