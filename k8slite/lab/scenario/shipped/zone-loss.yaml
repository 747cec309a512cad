apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: zone-loss}
spec:
  description: One of three zones is cut off, with its control plane and its node.
  cluster: {controlPlanes: 3, nodes: 3, zones: 3, fast: true}
  setup: [shipped:web]
  load:
  - api: {rate: 30}
  - http: {service: default/web, rate: 20, timeout: 1s}
  steps:
  - wait: 2s
  - partition: {target: "zone:a", for: 15s}
  - wait: 17s
  expect:
  - writeGap: {max: 4s}
  - errors: {load: http, max: 30%}
  - object: {ref: deployment/web, jsonPath: .status.readyReplicas, equals: 3}
