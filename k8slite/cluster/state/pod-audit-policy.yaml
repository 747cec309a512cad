# Records which pod made each API write, and which read a Lease, while a chaos test runs.
# The only bodies that it records are Leases, and the options of deletions, which may be dry runs.
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived, ResponseStarted]
omitManagedFields: true
rules:
- level: RequestResponse
  userGroups: [system:serviceaccounts]
  verbs: [create, update, patch, delete]
  resources: [{group: coordination.k8s.io, resources: [leases]}]
- level: Request
  userGroups: [system:serviceaccounts]
  verbs: [delete, deletecollection]
- level: Metadata
  userGroups: [system:serviceaccounts]
  verbs: [create, update, patch]
- level: Metadata
  userGroups: [system:serviceaccounts]
  verbs: [get, list]
  resources: [{group: coordination.k8s.io, resources: [leases]}]
