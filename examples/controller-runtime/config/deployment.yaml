apiVersion: apps/v1
kind: Deployment
metadata: {name: pages}
spec:
  replicas: 2
  selector:
    matchLabels: {app: pages}
  template:
    metadata:
      labels: {app: pages}
    spec:
      serviceAccountName: pages
      # A standby on the leader's node would fail together with it.
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels: {app: pages}
      containers:
      - name: pages
        image: pages-go:1
        args: [--leader-elect, "--health-probe-bind-address=:8081"]
        livenessProbe:
          httpGet: {path: /healthz, port: 8081}
