apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: kill-during-snapshot}
spec:
  description: The store's leader dies halfway through a snapshot, and its successor sends another.
  parameters:
    timeout: 90s   # for each change of the control plane
  cluster: {controlPlanes: 3, nodes: 0}
  minControlPlanes: 3
  load:
  - api: {rate: 20}
  steps:
  - kill: {target: raft-leader, at: snapshot-transfer, for: inf}   # armed until that moment
  - maintenance:
      task: add-control-plane
      timeout: $(params.timeout)
      mustOverlap: true
      mustFinish: true
  - wait: {until: {failover: raft}, timeout: 10s}
