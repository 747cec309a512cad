# OLD and NEW are directories with etcd and the Kubernetes programs, at most one minor version apart.
#   NEW=/opt/new k8slite chaos run examples/runbooks/upgrade.yaml --upstream-dir /opt/old
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: upgrade}
spec:
  description: The control planes are upgraded one at a time. etcd loses its leader while versions are mixed.
  cluster: {nodes: 0, upstream: true}
  load:
  - api: {rate: 10}
  steps:
  - run: k8slite up --detach --name "$K8SLITE_CLUSTER" --upstream-dir "${NEW:?}" --no-restart
  - run:
      command: k8slite restart control-plane-1 --name "$K8SLITE_CLUSTER"
      timeout: 5m
  - wait: {until: healthy, timeout: 2m}
  - kill: {target: raft-leader, for: inf, name: leader}
  - wait: {until: {failover: raft}}
  - heal: leader
  - wait: {until: healthy, timeout: 2m}
  - run:
      command: k8slite up --detach --name "$K8SLITE_CLUSTER" --upstream-dir "$NEW"
      timeout: 10m
  - wait: {until: healthy, timeout: 2m}
  expect:
  - mixedVersions: {}
