# Deploys any of the programs. running.py fills in the variables.
apiVersion: v1
kind: ConfigMap
metadata: {name: work}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: default, namespace: default}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: controller}
spec:
  replicas: 2
  selector: {matchLabels: {app: controller}}
  template:
    metadata: {labels: {app: controller}}
    spec:
      terminationGracePeriodSeconds: 5
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        labelSelector: {matchLabels: {app: controller}}
        matchLabelKeys: [pod-template-hash]
      containers:
      - name: controller
        image: $image
        command: $command
        env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
        volumeMounts:
        - {name: package, mountPath: /package, readOnly: true}
        - {name: drivers, mountPath: /drivers, readOnly: true}
        - {name: logs, mountPath: /logs}
      volumes:
      - {name: package, hostPath: {path: $package}}
      - {name: drivers, hostPath: {path: $drivers}}
      - {name: logs, hostPath: {path: $logs}}
