# Objects with many features, whose fields are valid only together. They replace the small ones of
# the same kinds in tests/differential/objects.yaml.
apiVersion: v1
kind: Pod
metadata: {name: a, labels: {app: a}}
spec:
  terminationGracePeriodSeconds: 1
  subdomain: a
  dnsConfig: {options: [{name: ndots, value: "2"}]}
  hostAliases: [{ip: 127.0.0.2, hostnames: [a]}]
  tolerations: [{key: a, operator: Exists, effect: NoExecute}]
  topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, labelSelector: {}}
  affinity:
    nodeAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 1, preference: {matchExpressions: [{key: a, operator: Gt, values: ["1"]}]}}
  containers:
  - name: c
    image: busybox
    command: [sleep, "1000"]
    env: [{name: a, value: a}]
    ports: [{name: a, containerPort: 80}]
    readinessProbe: {httpGet: {port: 80}}
    lifecycle: {preStop: {exec: {command: ["true"]}}}
    volumeMounts: [{name: a, mountPath: /a}]
  volumes: [{name: a}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: a}
spec:
  completionMode: Indexed
  completions: 2
  backoffLimitPerIndex: 1
  successPolicy: {rules: [{succeededIndexes: "0"}]}
  template:
    spec:
      restartPolicy: Never
      containers: [{name: c, image: busybox}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: a}
spec:
  maxReplicas: 3
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}
  behavior: {scaleDown: {policies: [{type: Percent, value: 10, periodSeconds: 10}]}}
  metrics:
  - type: Object
    object:
      describedObject: {apiVersion: v1, kind: Service, name: a}
      metric: {name: a}
      target: {type: Value, value: "1"}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: a, labels: {kubernetes.io/service-name: a}}
addressType: IPv4
endpoints: [{addresses: [10.244.0.9]}]
ports: [{port: 80}]
