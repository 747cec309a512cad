apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: rolling-restart}
spec:
  description: The control planes restart gracefully, one after the other, as in an upgrade.
  cluster: {controlPlanes: 3, nodes: 1, fast: true}
  load:
  - api: {rate: 50}
  steps:
  - wait: 1s
  - restart: {target: control-plane-1, name: first}
  - heal: first   # waits until it has stopped and is started again
  - wait: healthy
  - restart: {target: control-plane-2, name: second}
  - heal: second
  - wait: healthy
  - restart: {target: control-plane-3, name: third}
  - heal: third
  - wait: healthy
  expect:
  - writeGap: {max: 2s}
  - errors: {max: 2%}
