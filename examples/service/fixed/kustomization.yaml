# The same shop, with the settings that let it pass every test:
#   k8slite chaos service default/shop -f examples/service/fixed --depends-on catalog
resources: [../naive, budget.yaml]
patches:
- patch: |
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: shop}
    spec:
      replicas: 2
      template:
        spec:
          topologySpreadConstraints:
          - maxSkew: 1
            topologyKey: topology.kubernetes.io/zone
            whenUnsatisfiable: DoNotSchedule
            labelSelector: {matchLabels: {app: shop}}
            matchLabelKeys: [pod-template-hash]
          containers:
          - name: shop
            livenessProbe: {httpGet: {path: /healthz}}
            readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 2}
            lifecycle: {preStop: {sleep: {seconds: 5}}}
- patch: |
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: catalog}
    spec:
      replicas: 2  # a drain evicts the shop's dependencies too
      template:
        spec:
          topologySpreadConstraints:
          - maxSkew: 1
            topologyKey: topology.kubernetes.io/zone
            whenUnsatisfiable: DoNotSchedule
            labelSelector: {matchLabels: {app: catalog}}
            matchLabelKeys: [pod-template-hash]
          containers:
          - name: catalog
            readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
            lifecycle: {preStop: {sleep: {seconds: 5}}}
