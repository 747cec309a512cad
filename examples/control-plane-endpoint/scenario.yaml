apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: endpoint-failover}
spec:
  description: The control plane's address moves when its holder's HAProxy hangs, or its node dies.
  cluster:
    nodes: 1
    controlPlaneEndpoint: 10.89.0.100:8443
    staticPods: [pods]
    controlPlaneFiles: files
    loadImage: [load-balancer.tar]
  load:
  - api: {rate: 10}
  steps:
  - pause:
      target: {pods: {labels: app=haproxy, holder: endpoint}}
      for: 30s
  - wait: 35s  # The fault above goes on during this wait.
  - kill: {target: "holder:endpoint", for: 15s}
  - wait: 15s
  expect:
  - address: {maxGap: 12s, maxOverlap: 2s}
