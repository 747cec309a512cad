# k8slite chaos run examples/plugin/scenario.yaml --simulate
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: counter}
spec:
  description: A counter stays right while a node is drained and the store's leader is frozen
  plugins: [counter_plugin.py]
  load:
  - counter: {rate: 5, careful: true}   # with `careful: false`, concurrent increments are lost
  steps:
  - drain: {target: node-1, for: 2s}
  - wait: 1s
  - pause: {target: raft-leader, for: 2s}
