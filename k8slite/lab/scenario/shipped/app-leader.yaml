apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: app-leader}
spec:
  description: An application elects its own leader by a Lease. The holder is frozen, then killed.
  cluster: {controlPlanes: 1, nodes: 2}
  setup:
  - run: |
      # build an image of this machine's Python, without its packages
      k8slite image build-python elector:1 --python python3 --module site --name "$K8SLITE_CLUSTER"
  - shipped:elector
  steps:
  - wait: {until: {object: {ref: lease/elector, jsonPath: .spec.holderIdentity}}}
  - wait: 1s
  - pause: {target: "lease:default/elector", for: 6s}
  - wait: 8s
  - kill: {target: "lease:default/elector", for: 6s}
  - wait: 8s
  expect:
  - failover: {of: default/elector, max: 6s}
