# Who may do what, and what tokens are bound to. Rows as in answers.yaml.

a list of one name is seen by who may see that alone:
  - ["POST configmaps", {"metadata": {"name": "a"}}, 201, ""]
  - - "POST /apis/rbac.authorization.k8s.io/v1/namespaces/default/roles"
    - {"metadata": {"name": "r"}, "rules": [{"apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["a"], "verbs": ["list", "deletecollection"]}]}
    - 201
    - ""
  - - "POST /apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings"
    - {"metadata": {"name": "r"}, "subjects": [{"kind": "User", "name": "alice"}], "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "r"}}
    - 201
    - ""
  - ["GET configmaps?fieldSelector=metadata.name%3Da as alice", null, 200, ""]
  - - "GET configmaps?fieldSelector=metadata.name%3Db as alice"
    - null
    - 403
    - "configmaps \"b\" is forbidden: User \"alice\" cannot list resource \"configmaps\" in API group \"\" in the namespace \"default\""
  - - "GET configmaps?fieldSelector=metadata.name!%3Da as alice"
    - null
    - 403
    - "configmaps is forbidden: User \"alice\" cannot list resource \"configmaps\" in API group \"\" in the namespace \"default\""
  - ["DELETE configmaps?fieldSelector=metadata.name%3Da as alice", null, 403, ""]

what tokens are bound to:
  - ["POST /api/v1/nodes", {"metadata": {"name": "n1"}}, 201, ""]
  - - "POST serviceaccounts/default/token"
    - {"spec": {"boundObjectRef": {"kind": "Node", "name": "n1", "apiVersion": "v1"}}}
    - 201
    - ""
  - - "POST serviceaccounts/default/token"
    - {"spec": {"boundObjectRef": {"kind": "Node", "name": "n2", "apiVersion": "v1"}}}
    - 404
    - "nodes \"n2\" not found"
  - - "POST serviceaccounts/default/token"
    - {"spec": {"boundObjectRef": {"kind": "Node", "name": "n1", "apiVersion": "v1", "uid": "x"}}}
    - 409
    - "Operation cannot be fulfilled on Node \"n1\": the UID in the bound object reference (x) does not match the UID in record. The object might have been deleted and then recreated"
  - - "POST serviceaccounts/default/token"
    - {"metadata": {"name": "x"}}
    - 422
    - "TokenRequest.authentication.k8s.io \"default\" is invalid: metadata.name: Invalid value: \"x\": must match the service account name if specified"
  - ["POST serviceaccounts/default/token", {"metadata": {"uid": "x"}}, 409, ""]
  - ["POST serviceaccounts", {"metadata": {"name": "b"}}, 201, ""]
  - ["POST pods", {"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}}, 201, ""]
  - - "POST serviceaccounts/b/token"
    - {"spec": {"boundObjectRef": {"kind": "Pod", "name": "p", "apiVersion": "v1"}}}
    - 400
    - "cannot bind token for serviceaccount \"b\" to pod running with different serviceaccount name."

devices that others use:
  - - "POST /apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
    - {"metadata": {"name": "a"}, "spec": {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "c"}}, {"name": "s", "exactly": {"deviceClassName": "c", "adminAccess": true}}]}}}
    - 422
    - "ResourceClaim.resource.k8s.io \"a\" is invalid: spec.devices.requests[1].adminAccess: Forbidden: admin access to devices requires the `resource.kubernetes.io/admin-access: true` label on the containing namespace"
  - - "POST /apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates"
    - {"metadata": {"name": "a"}, "spec": {"spec": {"devices": {"requests": [{"name": "s", "exactly": {"deviceClassName": "c", "adminAccess": true}}]}}}}
    - 422
    - "ResourceClaimTemplate.resource.k8s.io \"a\" is invalid: spec.devices.requests[0].adminAccess: Forbidden: admin access to devices requires the `resource.kubernetes.io/admin-access: true` label on the containing namespace"
  - ["PATCH:merge /api/v1/namespaces/default", {"metadata": {"labels": {"resource.kubernetes.io/admin-access": "true"}}}, 200, ""]
  - - "POST /apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
    - {"metadata": {"name": "a"}, "spec": {"devices": {"requests": [{"name": "s", "exactly": {"deviceClassName": "c", "adminAccess": true}}]}}}
    - 201
    - ""

a claim's status belongs to the scheduler and to drivers:
  - - "POST /apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
    - {"metadata": {"name": "a"}, "spec": {"devices": {"requests": [{"name": "s", "exactly": {"deviceClassName": "c"}}]}}}
    - 201
    - ""
  - - "POST /apis/rbac.authorization.k8s.io/v1/clusterroles"
    - {"metadata": {"name": "r"}, "rules": [{"apiGroups": ["resource.k8s.io"], "resources": ["resourceclaims/status"], "verbs": ["patch"]}, {"apiGroups": ["resource.k8s.io"], "resources": ["resourceclaims/driver"], "resourceNames": ["good.io"], "verbs": ["arbitrary-node:patch"]}]}
    - 201
    - ""
  - - "POST /apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
    - {"metadata": {"name": "r"}, "subjects": [{"kind": "User", "name": "alice"}], "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "r"}}
    - 201
    - ""
  - - "PATCH:merge /apis/resource.k8s.io/v1/namespaces/default/resourceclaims/a/status as alice"
    - {"status": {"allocation": {"devices": {"results": [{"request": "s", "driver": "good.io", "pool": "p", "device": "d"}]}}}}
    - 422
    - "ResourceClaim.resource.k8s.io \"a\" is invalid: status.allocation: Forbidden: changing status.allocation or status.reservedFor requires resource=\"resourceclaims/binding\", verb=\"patch\" permission: resourceclaims.resource.k8s.io is forbidden: User \"alice\" cannot patch resource \"resourceclaims/binding\" in API group \"resource.k8s.io\" at the cluster scope"
  - - "PATCH:merge /apis/resource.k8s.io/v1/namespaces/default/resourceclaims/a/status"
    - {"status": {"allocation": {"devices": {"results": [{"request": "s", "driver": "good.io", "pool": "p", "device": "d"}, {"request": "s", "driver": "bad.io", "pool": "p", "device": "d"}]}}}}
    - 200
    - ""
  - - "PATCH:merge /apis/resource.k8s.io/v1/namespaces/default/resourceclaims/a/status as alice"
    - {"status": {"devices": [{"driver": "good.io", "pool": "p", "device": "d"}]}}
    - 200
    - ""
  - - "PATCH:merge /apis/resource.k8s.io/v1/namespaces/default/resourceclaims/a/status as alice"
    - {"status": {"devices": [{"driver": "good.io", "pool": "p", "device": "d"}, {"driver": "bad.io", "pool": "p", "device": "d"}]}}
    - 422
    - "ResourceClaim.resource.k8s.io \"a\" is invalid: status.devices: Forbidden: changing status.devices requires resource=\"resourceclaims/driver\", verb=\"[arbitrary-node:patch]\" permission: resourceclaims.resource.k8s.io \"bad.io\" is forbidden: User \"alice\" cannot arbitrary-node:patch resource \"resourceclaims/driver\" in API group \"resource.k8s.io\" in the namespace \"default\""

a right to one name is none to another:
  - ["POST /apis/rbac.authorization.k8s.io/v1/namespaces/default/roles", {"metadata": {"name": "r"}, "rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"], "resourceNames": ["a"]}]}, 201, ""]
  - ["POST /apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings", {"metadata": {"name": "r"}, "roleRef": {"kind": "Role", "name": "r"}, "subjects": [{"kind": "User", "name": "alice"}]}, 201, ""]
  - ["GET secrets/a as alice", null, 404, ""]
  - ["GET secrets/b as alice", null, 403, ""]
  - ["GET secrets/a as alice", null, 404, ""]
