# Without `apps`, a search targets k8slite's own control plane.
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: store}
spec:
  cluster: {controlPlanes: 3, nodes: 0}
  load:
  - store: {rate: 20}
