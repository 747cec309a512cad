apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: bad-disks}
spec:
  description: A follower's disk is slow, the leader's hangs, and then a member loses all its data.
  cluster: {controlPlanes: 3, nodes: 1}
  load:
  - api: {rate: 30}
  steps:
  - wait: 1s
  - slow-disk: {target: raft-follower, by: 500ms, for: 3s, name: slow}
  - wait: 5s
  - hang-disk: {target: raft-leader, for: 4s}
  - wait: 5s
  - wait: healthy
  - lose-disk: {target: raft-follower}
  - wait: 3s
  expect:
  - latency: {p50: 250ms, window: {fault: slow}}   # the other two are a majority
  - writeGap: {max: 6s}
