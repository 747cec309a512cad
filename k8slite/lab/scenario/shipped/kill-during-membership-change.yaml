apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: kill-during-membership-change}
spec:
  description: The store's leader dies with an uncommitted membership change, and the change still completes.
  parameters:
    timeout: 90s   # for each change of the control plane
  cluster: {controlPlanes: 3, nodes: 0}
  minControlPlanes: 3
  load:
  - api: {rate: 20}
  steps:
  # Only the leader has the change, so the change is lost and must be proposed again.
  - kill: {target: raft-leader, at: membership-proposed, for: inf}
  - maintenance:
      task: add-control-plane
      timeout: $(params.timeout)
      mustOverlap: true
      mustFinish: true
  - heal
  - wait: healthy
  # The followers have the change, so the next leader must commit it.
  - kill: {target: raft-leader, at: membership-replicated, for: inf}
  - maintenance:
      task: remove-control-plane
      timeout: $(params.timeout)
      mustOverlap: true
      mustFinish: true
  - wait: {until: {failover: raft}, timeout: 10s}
