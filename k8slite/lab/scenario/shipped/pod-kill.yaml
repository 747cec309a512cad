apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: pod-kill}
spec:
  description: Pods behind a Service are killed and deleted, the last by a manifest of Chaos Mesh.
  cluster: {controlPlanes: 1, nodes: 2}
  setup: [shipped:web]
  load:
  - http: {service: default/web, rate: 30}
  steps:
  - wait: 2s
  - kill: {target: "pods:default/app=web:1", for: 3s}   # :1 draws one of them
  - wait: 4s
  - wait: {until: {object: {ref: deployment/web, jsonPath: .status.readyReplicas, equals: 3}}}
  - apiVersion: chaos-mesh.org/v1alpha1
    kind: PodChaos
    metadata: {name: kill-one, namespace: default}
    spec:
      action: pod-kill
      mode: one
      selector:
        labelSelectors: {app: web}
  - wait: 4s
  expect:
  - errors: {load: http, max: 25%}   # a dead pod gets requests until the proxies learn of it
  - object: {ref: deployment/web, jsonPath: .status.readyReplicas, equals: 3}
