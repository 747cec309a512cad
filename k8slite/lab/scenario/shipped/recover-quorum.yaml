apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: recover-quorum}
spec:
  description: All control planes but one die for good. The store continues from the survivor, which lags.
  cluster: {controlPlanes: 3, nodes: 0}
  minControlPlanes: 3
  load:
  - api: {rate: 30}
  steps:
  - wait: 1s
  - kill: {target: raft-follower, for: inf, name: lag}
  - apply:   # that member never sees this write
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: unseen}
  - wait: 2s
  - kill: {target: control-plane-running, for: inf, name: dead}
  - heal: lag
  - maintenance: {task: force-new-quorum, target: "hit:lag"}
  - maintenance: {task: replace-control-plane, target: "hit:dead"}
  - wait: 1s
  expect:
  - lostWrites: {min: 1}   # the writes that only the dead members had, and no others
  - object: {ref: configmap/unseen, absent: true}
