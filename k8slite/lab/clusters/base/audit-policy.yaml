# Records who asked for what in a test's cluster, so that a failure can show an operator's requests.
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: None
  users:
  - kubernetes-admin
  - system:fake-nodes
  - system:kube-controller-manager
  - system:kube-proxy
  - system:kube-scheduler
- level: None
  userGroups: [system:nodes]
- level: Metadata
