apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: replace-control-plane}
spec:
  description: A control plane dies for good and is replaced. The cluster then survives another loss.
  cluster: {controlPlanes: 3, nodes: 0, fast: true}
  load:
  - api: {rate: 30}
  steps:
  - wait: 1s
  - kill: {target: control-plane-1, for: inf}
  - wait: 1s
  - maintenance: {task: replace-control-plane, target: control-plane-1}
  # Without the new member's vote, the store would now have no majority.
  - kill: {target: raftkv-2, for: inf, name: second}
  - apply:
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: after-the-second-loss}
  - wait: 1s
  expect:
  - writeGap: {max: 5s}
