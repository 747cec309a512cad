apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: zone-loss}
spec:
  description: One of three zones is cut off, with its control plane and its node.
  cluster: {controlPlanes: 3, nodes: 3, zones: 3}
  setup: [shipped:web]
  load:
  - api: {rate: 30}
  - http: {service: default/web, rate: 20, timeout: 1s}
  steps:
  - wait: 2s
  - partition: {target: "zone:a", for: inf}   # until it is healed
  - wait: {until: {object: {ref: node/node-1, condition: Ready=Unknown}}, timeout: 2m}
  - wait: 5s
  - heal: all
  expect:
  - writeGap: {max: 8s}
  - errors: {load: http, max: 50%}   # a third of the pods is silent until its node is unready
  - object: {ref: deployment/web, jsonPath: .status.readyReplicas, equals: 3}
