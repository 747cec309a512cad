apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: leader-pause}
spec:
  description: Each leader freezes until it is replaced, and must do no harm when it wakes up.
  cluster: {controlPlanes: 3, nodes: 1}
  load:
  - api: {rate: 30}
  - store: {rate: 30}
  steps:
  - wait: 1s
  - pause: {target: raft-leader, for: 7s}
  - wait: 8s
  - wait: healthy
  - pause: {target: scheduler-leader, for: 26s}   # a takeover needs up to 20s
  - pause: {target: controller-manager-leader, for: 26s}
  - wait: 28s
  expect:
  - writeGap: {max: 6s}
  - failover: {of: scheduler, max: 25s}
  - failover: {of: controller-manager, max: 25s}
