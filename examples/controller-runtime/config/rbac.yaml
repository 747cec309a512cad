apiVersion: v1
kind: ServiceAccount
metadata: {name: pages}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: pages}
rules:
- {apiGroups: [example.com], resources: [pages], verbs: [get, list, watch]}
- {apiGroups: [example.com], resources: [pages/status, pages/finalizers], verbs: [update]}
- {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch, create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: pages}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: pages}
subjects:
- {kind: ServiceAccount, name: pages, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: pages-election}
rules:
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
- {apiGroups: [""], resources: [events], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: pages-election}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: pages-election}
subjects:
- {kind: ServiceAccount, name: pages, namespace: default}
