apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: partitions}
spec:
  description: Five members are split, joined by a bridge, and set in a ring. A majority goes on.
  cluster: {controlPlanes: 5, nodes: 1}
  load:
  - api: {rate: 30}
  - store: {rate: 30}
  steps:
  - wait: 1s
  - partition: {shape: majority, for: 8s}
  - wait: 10s
  - partition: {shape: bridge, for: 8s}
  - wait: 10s
  - partition: {shape: ring, for: 8s}
  - wait: 10s
  expect:
  - writeGap: {max: 7s}
