apiVersion: v1
kind: ServiceAccount
metadata: {name: billing}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: billing}
rules:
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: billing}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: billing}
subjects:
- {kind: ServiceAccount, name: billing, namespace: default}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: billing}
spec:
  replicas: 2
  selector:
    matchLabels: {app: billing}
  template:
    metadata:
      labels: {app: billing}
    spec:
      serviceAccountName: billing
      terminationGracePeriodSeconds: 1
      containers:
      - {name: billing, image: "billing:1"}
