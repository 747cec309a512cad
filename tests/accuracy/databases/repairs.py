"""Flawed deployments of real servers, which the suite's written fixes alone must repair."""

import json
import shlex
import subprocess
from typing import NamedTuple

import yaml

from tests.accuracy.patching import PASSES

SERVERS = """
apiVersion: v1
kind: Service
metadata: {name: peers}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: db}}
---
apiVersion: v1
kind: Service
metadata: {name: sentinel}
spec: {selector: {app: sentinel}, ports: [{port: 26379}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 3
  serviceName: peers
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 2
      containers:
      - name: redis
        image: db:local
        ports: [{containerPort: 6379}]
        volumeMounts: [{name: data, mountPath: /data}]
        command: [sh, -c]
        args:
        - |
          own=$HOSTNAME.peers
          [ -e /data/started ] && for attempt in 1 2 3 4 5; do
            primary=$(timeout 2 redis-cli -h sentinel -p 26379 sentinel get-master-addr-by-name g | head -1)
            [ "$primary" ] && break
            sleep 1
          done
          touch /data/started && sync
          [ ${primary:=db-0.peers} = $own ] || follow="--replicaof $primary 6379"
          exec redis-server --dir /data --protected-mode no --appendonly yes --appendfsync always \\
            --repl-diskless-sync-delay 0 --replica-announce-ip $own $follow
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: sentinel}
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: sentinel}}
  template:
    metadata: {labels: {app: sentinel}}
    spec:
      terminationGracePeriodSeconds: 2
      containers:
      - name: sentinel
        image: db:local
        ports: [{containerPort: 26379}]
        readinessProbe: {tcpSocket: {port: 26379}, periodSeconds: 1}
        command: [sh, -c]
        args:
        - |
          until primary=$(for n in 0 1 2; do timeout 2 redis-cli -h db-$n.peers info | grep -q ^slave0 && echo db-$n.peers; done | head -1); [ "$primary" ]; do sleep 1; done
          printf '%s\\n' 'sentinel resolve-hostnames yes' 'sentinel announce-hostnames yes' \\
            "sentinel monitor g $primary 6379 1" 'sentinel down-after-milliseconds g 3000' \\
            'sentinel failover-timeout g 6000' >/tmp/sentinel.conf
          exec redis-server /tmp/sentinel.conf --sentinel
"""  # noqa: E501
HOSTNAME = "kubernetes.io/hostname"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
FIRST_POD = {"statefulset.kubernetes.io/pod-name": "db-0"}


def attract(workload, labels):
    """Make the scheduler prefer the node of the pods with these labels."""
    term = {"labelSelector": {"matchLabels": labels}, "topologyKey": HOSTNAME}
    rules = [{"weight": 100, "podAffinityTerm": term}]
    spec = workload["spec"]["template"]["spec"]
    spec["affinity"] = {"podAffinity": {PREFERRED: rules}}
    # Without a constraint of its own, the scheduler's default one would outweigh that.
    own = {"maxSkew": 9, "topologyKey": "kubernetes.io/os", "whenUnsatisfiable": "ScheduleAnyway"}
    spec["topologySpreadConstraints"] = [own]


def members_together(members, sentinels):
    attract(members, {"app": "db"})
    members["spec"]["podManagementPolicy"] = "OrderedReady"


def sentinels_together(members, sentinels):
    """All pods prefer one node, but of the members only the first may run there."""
    attract(sentinels, {"app": "sentinel"})
    term = {"labelSelector": members["spec"]["selector"], "topologyKey": HOSTNAME}
    apart = {"requiredDuringSchedulingIgnoredDuringExecution": [term]}
    members["spec"]["podManagementPolicy"] = "OrderedReady"
    members["spec"]["template"]["spec"]["affinity"] = {"podAntiAffinity": apart}
    first = {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": ["node-1"]}]}
    for workload in (members, sentinels):
        affinity = workload["spec"]["template"]["spec"]["affinity"]
        affinity["nodeAffinity"] = {PREFERRED: [{"weight": 100, "preference": first}]}


def one_sentinel(members, sentinels):
    sentinels["spec"]["replicas"] = 1


def service_of_first_pod(members, sentinels):
    spec = {"selector": FIRST_POD, "ports": [{"port": 6379}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "rw"}, "spec": spec}


class Repair(NamedTuple):
    cause: str
    test: str
    flaw: object
    """Changes the two StatefulSets, and may return a further object."""

    @property
    def name(self):
        return f"repair-{self.cause}"


REPAIRS = [
    Repair("membersTogether", "node", members_together),
    Repair("managersTogether", "node", sentinels_together),
    Repair("managerDown", "operator", one_sentinel),
    Repair("staleService", "freeze", service_of_first_pod),
]


def run(command, directory, log):
    with (directory / log).open("w") as file:
        ran = subprocess.run(
            command, shell=True, cwd=directory, stdout=subprocess.PIPE, stderr=file
        )
        file.write(ran.stdout.decode())
    return ran


def is_repaired(repair, directory):
    """Whether the suite names the cause, and the command that it then prints passes each time."""
    objects = list(yaml.safe_load_all(SERVERS))
    objects += filter(None, [repair.flaw(*objects[-2:])])
    (directory / "db.yaml").write_text(yaml.safe_dump_all(objects))
    build = "k8slite image build-rootfs db:local --program redis-server --program redis-cli"
    run(f"{build} --archive db.tar", directory, "image.log").check_returncode()
    words = ["k8slite", "chaos", "database", "-f", "db.yaml", "--load-image", "db.tar"]
    words += ["--only", repair.test, "--failover-timeout", "25s", "--report", "out"]
    results = json.loads(run(f"{shlex.join(words)} -o json", directory, "first.log").stdout)
    causes = [d["cause"] for test in results["tests"] for d in test["diagnoses"]]
    passes = 0
    while repair.cause in causes and results["fixes"] and passes < PASSES:
        if run(results["fixes"]["command"], directory, f"fixed-{passes}.log").returncode:
            break
        passes += 1
    print(f"{repair.name}: {' '.join(causes)}; passed {passes} of {PASSES} times", flush=True)
    return passes == PASSES
