apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: leader-kill}
spec:
  description: The store's leader dies, and another takes over without losing a write.
  cluster: {controlPlanes: 3, nodes: 2}
  setup: [shipped:web]   # or files of your own, relative to this one
  load:
  - api: {rate: 50}
  - http: {service: default/web, rate: 20}
  steps:                 # a fault starts, and the next step follows at once
  - wait: 2s
  - kill: {target: raft-leader, for: 7s}
  - wait: 8s
  expect:
  - writeGap: {max: 6s}   # an election, and the timeout of the writes that it loses
  - errors: {load: http, max: 0%}
