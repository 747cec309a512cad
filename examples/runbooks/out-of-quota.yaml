# Needs etcdctl. Add --upstream to rehearse it on the real etcd.
#   k8slite chaos run examples/runbooks/out-of-quota.yaml
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: out-of-quota}
spec:
  description: Old revisions fill the store's quota. An operator compacts, defragments and disarms it.
  cluster: {nodes: 0, quotaBackendBytes: 16777216}
  load:
  - api: {rate: 10}
  steps:
  - run: |   # Rewrite one key until the store raises its alarm. A store with 2 GiB fails this step.
      k8slite store exec --name "$K8SLITE_CLUSTER" -- sh -ec '
        for attempt in $(seq 40); do
          head -c 900000 /dev/zero | tr "\0" x | etcdctl put /ballast || break
        done
        etcdctl alarm list | grep NOSPACE'
  - run: kubectl create configmap refused 2>&1 | grep "database space exceeded"
  - run: |
      k8slite store exec --name "$K8SLITE_CLUSTER" -- sh -ec '
        revision=$(etcdctl get /none -w json | sed -E "s/.*\"revision\":([0-9]+).*/\1/")
        etcdctl compact --physical "$revision"
        etcdctl defrag --command-timeout 30s
        etcdctl alarm disarm
        etcdctl del /ballast'
  - wait: {until: healthy, timeout: 2m}
  - run: kubectl create configmap accepted
  - wait: 2s
  expect:
  - object: {ref: configmap/refused, absent: true}
  - object: {ref: configmap/accepted}
