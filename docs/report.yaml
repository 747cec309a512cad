# The run in report.png: k8slite chaos run docs/report.yaml --report out
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: leaders-and-pods}
spec:
  description: The store loses its leader twice, and the application's network gets slow.
  setup: [shipped:web]
  load:
  - api: {rate: 50}
  - http: {service: default/web, rate: 50}
  steps:
  - wait: 1s
  - kill: {target: raft-leader, for: 4s}
  - wait: 6s
  - partition: {target: raft-leader, for: 4s}
  - wait: 6s
  - delay: {target: "pods:default/app=web", by: 150ms, jitter: 30ms, for: 5s}
  - wait: 6s
  expect:
  - writeGap: {max: 2s}
  - latency: {load: http, p99: 1s}
