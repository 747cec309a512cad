apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: recover-quorum}
spec:
  description: Two of three control planes die for good. The store continues from one that lags.
  cluster: {controlPlanes: 3, nodes: 0, fast: true}
  load:
  - api: {rate: 30}
  steps:
  - wait: 1s
  - kill: {target: raftkv-3, for: inf, name: lag}
  - apply:   # raftkv-3 never sees this write
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: unseen}
  - wait: 2s
  - kill: {target: "control-plane-1,control-plane-2", for: inf}
  - heal: lag
  - maintenance: force-new-quorum
  - maintenance: {task: replace-control-plane, target: "control-plane-1,control-plane-2"}
  - wait: 1s
  expect:
  - lostWrites: {min: 1}   # the writes that only the dead members had, and no others
  - object: {ref: configmap/unseen, absent: true}
