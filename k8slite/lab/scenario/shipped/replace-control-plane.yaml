apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: replace-control-plane}
spec:
  description: A minority of the control planes dies for good and is replaced. The cluster then survives another loss.
  cluster: {controlPlanes: 3, nodes: 0}
  minControlPlanes: 3
  load:
  - api: {rate: 30}
  steps:
  - wait: 1s
  - kill: {target: control-plane-minority, for: inf, name: dead}   # one of three, or two of five
  - wait: {until: {failover: raft}}
  - maintenance: {task: replace-control-plane, target: "hit:dead"}
  # This includes the leader, which is an old member. So the rest needs a new member's vote.
  - kill: {target: raft-minority, for: inf, name: second}
  - apply:
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: after-the-second-loss}
  - wait: 1s
  expect:
  - writeGap: {max: 8s}
