apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: slow-network}
spec:
  description: The leader's links are slow and then lossy, and the pods of a Service are delayed.
  cluster: {controlPlanes: 3, nodes: 2}
  setup: [shipped:web]
  load:
  - api: {rate: 30}
  - http: {service: default/web, rate: 20}
  steps:
  - wait: 2s
  - delay: {target: raft-leader, peers: raft-followers, by: 30ms, jitter: 10ms, for: 4s}
  - wait: 5s
  - drop: {target: raft-leader, peers: raft-followers, percent: 5, for: 4s}
  - wait: 5s
  - delay: {target: "pods:default/app=web", by: 100ms, for: 4s}
  - wait: 5s
  expect:
  - writeGap: {max: 4s}
  - latency: {load: http, p99: 2s}
