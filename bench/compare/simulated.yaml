apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: two-minutes}
spec:
  description: A mostly idle cluster, whose store loses its leader once.
  cluster: {controlPlanes: 3, nodes: 2, realistic: true}
  load:
  - api: {rate: 1}
  steps:
  - wait: 30s
  - kill: {target: raft-leader, for: 10s}
  - wait: 90s
