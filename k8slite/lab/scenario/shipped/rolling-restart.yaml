apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: rolling-restart}
spec:
  description: The control planes restart gracefully, one after the other, as in an upgrade.
  cluster: {controlPlanes: 3, nodes: 1}
  load:
  - api: {rate: 50}
  steps:
  - wait: 1s
  # An API server needs its store member to shut down, so the two restart in turn, as with kubeadm.
  - restart: {target: raftkv-1, name: store-1}
  - heal: store-1   # waits until it has stopped and is started again
  - wait: healthy
  - restart: {target: "apiserver-1,scheduler-1,controller-manager-1", name: rest-1}
  - heal: rest-1
  - wait: healthy
  - restart: {target: raftkv-2, name: store-2}
  - heal: store-2
  - wait: healthy
  - restart: {target: "apiserver-2,scheduler-2,controller-manager-2", name: rest-2}
  - heal: rest-2
  - wait: healthy
  - restart: {target: raftkv-3, name: store-3}
  - heal: store-3
  - wait: healthy
  - restart: {target: "apiserver-3,scheduler-3,controller-manager-3", name: rest-3}
  - heal: rest-3
  - wait: healthy
  expect:
  - writeGap: {max: 6s}
  - errors: {max: 10%}
