# Needs etcdctl. Add --upstream to rehearse it on the real etcd.
#   k8slite chaos run examples/runbooks/restore-snapshot.yaml
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: restore-snapshot}
spec:
  description: Somebody deletes an object. An operator puts the cluster back to a snapshot of its store.
  cluster: {nodes: 0}
  load:
  - api: {rate: 10}
  steps:
  - run: kubectl create configmap before
  - wait: 2s
  - run:
      command: |
        set -e
        directory=$(mktemp -d)
        trap 'rm -r "$directory"' EXIT
        k8slite store exec --name "$K8SLITE_CLUSTER" --member raftkv-1 -- etcdctl snapshot save "$directory/snapshot.db"
        kubectl delete configmap before
        kubectl create configmap after
        sleep 2
        k8slite restore "$directory/snapshot.db" --in-place --name "$K8SLITE_CLUSTER"
      timeout: 5m
  - wait: {until: healthy, timeout: 2m}
  - wait: 2s
  expect:
  - lostWrites: {min: 1}   # the writes since the snapshot, and no others
  - object: {ref: configmap/before}
  - object: {ref: configmap/after, absent: true}
