apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: demo}
spec:
  description: Every kind of leader, an API server and a pod are killed under load.
  cluster: {controlPlanes: 3, nodes: 2}
  setup: [shipped:web]
  load:
  - api: {rate: 25}
  - http: {service: default/web, rate: 30}
  steps:
  - wait: 1s
  # Standbys need up to 20s to take over, so the other faults happen meanwhile.
  - kill: {target: "scheduler-leader,controller-manager-leader"}
  - wait: 1s
  - kill: {target: raft-leader, for: 3s}
  - wait: 4s
  - kill: {target: apiserver-any, for: 1s}
  - wait: 3s
  - kill: {target: "pods:default/app=web:1", for: 1s}
  - wait: 3s
  - wait: healthy
  expect:
  - errors: {load: http, max: 10%}
  - object: {ref: deployment/web, jsonPath: .status.readyReplicas, equals: 3}
