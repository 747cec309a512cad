apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: random-faults}
spec:
  description: Half a minute of faults that the seed draws. Try it with --simulate --seeds 0:20.
  cluster: {controlPlanes: 3, nodes: 1}
  load:
  - api: {rate: 20}
  - store: {rate: 20}
  steps:
  - random:
      for: 30s
      every: 5s
      from:
      - kill: {target: raft-leader, for: 2s}
      - kill: {target: apiserver-any, for: 2s}
      - pause: {target: control-plane-any, for: 3s}
      - restart: {target: raft-any}
      - partition: {shape: majority, for: 3s}
      - partition: {target: raft-leader, direction: from, for: 3s}
      - drop: {target: raft-any, percent: 20, for: 3s}
      - delay: {target: raft-leader, by: 50ms, jitter: 20ms, for: 3s}
      - slow-disk: {target: raft-leader, by: 50ms, for: 3s}
