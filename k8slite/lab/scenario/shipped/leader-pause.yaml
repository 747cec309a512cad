apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: leader-pause}
spec:
  description: Each leader freezes until it is replaced, and must do no harm when it wakes up.
  cluster: {controlPlanes: 3, nodes: 1, fast: true}
  load:
  - api: {rate: 30}
  - store: {rate: 30}
  steps:
  - wait: 1s
  - pause: {target: raft-leader, for: 3s}
  - wait: 5s
  - pause: {target: scheduler-leader, for: 22s}   # with --realistic, a takeover needs up to 20s
  - pause: {target: controller-manager-leader, for: 22s}
  - wait: 24s
  expect:
  - writeGap: {max: 3s}
  - failover: {of: scheduler, max: 21s}
  - failover: {of: controller-manager, max: 21s}
