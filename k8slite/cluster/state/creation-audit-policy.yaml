# Makes kube-apiserver record who creates and changes each object, for the cleanup after a chaos test.
# The rules that are appended to these record the other writes of service accounts.
# Only a response body contains the new object's UID. Secrets and tokens are logged without bodies.
apiVersion: audit.k8s.io/v1
kind: Policy
rules:
- level: Metadata
  verbs: [create]
  resources:
  - resources: [secrets, serviceaccounts/token, events]
  - group: authentication.k8s.io
  - group: authorization.k8s.io
  - group: events.k8s.io
- level: Metadata
  userGroups: [system:masters]
  verbs: [patch]
  resources:
  - resources: [secrets, configmaps]
- level: RequestResponse
  userGroups: [k8slite:runs]
  verbs: [create, patch]
- level: RequestResponse
  userGroups: [system:serviceaccounts]
  verbs: [create]
- level: RequestResponse
  verbs: [create]
  resources:
  - resources: [pods, persistentvolumes]
- level: Metadata
  verbs: [create]
- level: Metadata
  userGroups: [system:masters]
  verbs: [patch]
- level: Metadata
  userGroups: [k8slite:runs]
  verbs: [update, delete, deletecollection]
