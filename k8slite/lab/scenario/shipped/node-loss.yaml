apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: node-loss}
spec:
  description: A node dies. Its pods leave the Service and are replaced on the other nodes.
  # Fast, because Kubernetes needs six minutes to evict the pods. To wait for that, pass --realistic.
  cluster: {controlPlanes: 1, nodes: 3, fast: true}
  setup: [shipped:web]
  load:
  - http: {service: default/web, rate: 20, timeout: 1s}
  steps:
  - wait: 2s
  - kill: {target: node-2, for: inf}   # until it is healed
  - wait: {until: {object: {ref: node/node-2, condition: Ready=Unknown}}}
  - wait: 2s
  - wait:
      until: {object: {ref: deployment/web, jsonPath: .status.readyReplicas, equals: 3}}
      timeout: 7m   # with --realistic, pods are evicted after 5 minutes
  - wait: 2s
  - heal: node-2
  expect:
  - errors: {load: http, max: 30%}
  - object: {ref: nodes, condition: Ready, count: 3}
