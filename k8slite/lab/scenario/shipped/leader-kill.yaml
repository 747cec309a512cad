apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: leader-kill}
spec:
  description: The store's leader dies, and another takes over without losing a write.
  cluster: {controlPlanes: 3, nodes: 2, fast: true}
  setup: [shipped:web]   # or files of your own, relative to this one
  load:
  - api: {rate: 50}
  - http: {service: default/web, rate: 20}
  steps:                 # a fault starts, and the next step follows at once
  - wait: 2s
  - kill: {target: raft-leader, for: 4s}
  - wait: 6s
  expect:
  - writeGap: {max: 2s}
  - errors: {load: http, max: 0%}
