apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: quorum-loss}
spec:
  description: Two of three members die. Writes stop, none is lost, and the pods keep serving.
  cluster: {controlPlanes: 3, nodes: 2}
  setup: [shipped:web]
  load:
  - api: {rate: 30}
  - http: {service: default/web, rate: 20}
  steps:
  - wait: 2s
  - kill: {target: raft-majority, for: 5s}
  - wait: 20s
  expect:
  - outage: {load: api, grace: 7s}   # expected: the limits leave it out
  - writeGap: {max: 6s}
  - errors: {load: http, max: 0%}
  - recovery: {max: 45s}   # the scheduler and the controllers may have lost their Leases
