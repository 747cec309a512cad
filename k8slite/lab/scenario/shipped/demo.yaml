apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: demo}
spec:
  description: Every kind of leader, an API server and a pod are killed under load.
  cluster: {controlPlanes: 3, nodes: 2, fast: true}
  setup: [shipped:web]
  load:
  - api: {rate: 25}
  - http: {service: default/web, rate: 30}
  steps:
  - wait: 2s
  - kill: {target: raft-leader, for: 3s}
  - wait: 4s
  - wait: healthy
  - kill: {target: "scheduler-leader,controller-manager-leader"}   # until standbys have taken over
  - wait: 8s
  - wait: healthy
  - kill: {target: apiserver-any, for: 2s}
  - wait: 3s
  - wait: healthy
  - kill: {target: "pods:default/app=web:1", for: 2s}
  - wait: 3s
  expect:
  - errors: {load: http, max: 10%}
  - object: {ref: deployment/web, jsonPath: .status.readyReplicas, equals: 3}
