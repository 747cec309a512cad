# Roles, storage, quotas and nodes: what kube-apiserver 1.36 says, by its source. Rows as in refusals.yaml.
- path: /apis/rbac.authorization.k8s.io/v1/namespaces/d/roles
  object: {"metadata": {"name": "r"}, "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]}
  create:
    - - {"rules": [{"apiGroups": [""], "resources": ["pods"]}]}
      - "rules[0].verbs: Required value: verbs must contain at least one value"
    - - {"rules": [{"resources": ["pods"], "verbs": ["get"]}]}
      - "rules[0].apiGroups: Required value: resource rules must supply at least one api group"
    - - {"rules": [{"apiGroups": [""], "verbs": ["get"]}]}
      - "rules[0].resources: Required value: resource rules must supply at least one resource"
    - - {"rules": [{"nonResourceURLs": ["/a"], "verbs": ["get"]}]}
      - "rules[0].nonResourceURLs: Invalid value: [\"/a\"]: namespaced rules cannot apply to non-resource URLs"
    - - {"rules": null}
    - - {"metadata": {"name": "system:a%b"}}
      - "metadata.name: Invalid value: \"system:a%b\": may not contain '%'"
    - - {"metadata": {"name": "A:B"}}
- path: /apis/rbac.authorization.k8s.io/v1/clusterroles
  object: {"metadata": {"name": "r"}, "rules": [{"nonResourceURLs": ["/a"], "verbs": ["get"]}]}
  create:
    - - {"rules": [{"nonResourceURLs": ["/a"], "verbs": ["get"], "resources": ["pods"], "apiGroups": [""]}]}
      - "rules[0].nonResourceURLs: Invalid value: [\"/a\"]: rules cannot apply to both regular resources and non-resource URLs"
    - - {"rules": [{"nonResourceURLs": ["/a"], "verbs": ["get"], "resources": ["pods"]}]}
      - "rules[0].nonResourceURLs: Invalid value: [\"/a\"]: rules cannot apply to both regular resources and non-resource URLs"
    - - {"aggregationRule": {"clusterRoleSelectors": []}}
      - "aggregationRule.clusterRoleSelectors: Required value: at least one clusterRoleSelector required if aggregationRule is non-nil"
    - - {"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"a b": "c"}}]}}
      - "aggregationRule.clusterRoleSelectors[0].matchLabels: Invalid value: \"a b\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
      - "aggregationRule.clusterRoleSelectors[0]: Invalid value: null: invalid label selector."
- path: /apis/rbac.authorization.k8s.io/v1/namespaces/d/rolebindings
  object: {"metadata": {"name": "r"}, "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "r"}, "subjects": [{"kind": "User", "name": "a", "apiGroup": "rbac.authorization.k8s.io"}]}
  create:
    - - {"roleRef": {"apiGroup": "foo"}}
      - "roleRef.apiGroup: Unsupported value: \"foo\": supported values: \"rbac.authorization.k8s.io\""
    - - {"roleRef": {"kind": "Foo"}}
      - "roleRef.kind: Unsupported value: \"Foo\": supported values: \"Role\", \"ClusterRole\""
    - - {"roleRef": {"name": ""}}
      - "roleRef.name: Required value"
    - - {"roleRef": {"name": "a%"}}
      - "roleRef.name: Invalid value: \"a%\": may not contain '%'"
    - - {"subjects": [{"kind": "Foo", "name": "a"}]}
      - "subjects[0].kind: Unsupported value: \"Foo\": supported values: \"ServiceAccount\", \"User\", \"Group\""
    - - {"subjects": [{"kind": "ServiceAccount", "name": "a"}]}
    - - {"subjects": [{"kind": "ServiceAccount", "name": "A_", "namespace": "b"}]}
      - "subjects[0].name: Invalid value: \"A_\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
    - - {"subjects": [{"kind": "ServiceAccount", "name": "a", "namespace": "b", "apiGroup": "x"}]}
      - "subjects[0].apiGroup: Unsupported value: \"x\": supported values: \"\""
    - - {"subjects": [{"kind": "User", "name": ""}]}
      - "subjects[0].name: Required value"
    - - {"subjects": [{"kind": "Group", "name": "a", "apiGroup": "foo"}]}
      - "subjects[0].apiGroup: Unsupported value: \"foo\": supported values: \"rbac.authorization.k8s.io\""
    - - {"subjects": null}
  update:
    - - {"roleRef": {"name": "q"}}
      - "roleRef: Invalid value: {\"APIGroup\":\"rbac.authorization.k8s.io\",\"Kind\":\"Role\",\"Name\":\"q\"}: cannot change roleRef"
    - - {"subjects": []}
- path: /apis/storage.k8s.io/v1/storageclasses
  object: {"metadata": {"name": "r"}, "provisioner": "a.b/c"}
  create:
    - - {"provisioner": ""}
      - "provisioner: Required value"
    - - {"provisioner": "A b"}
      - "provisioner: Invalid value: \"a b\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
    - - {"reclaimPolicy": "Recycle"}
      - "reclaimPolicy: Unsupported value: \"Recycle\": supported values: \"Delete\", \"Retain\""
    - - {"volumeBindingMode": "Foo"}
      - "volumeBindingMode: Unsupported value: \"Foo\": supported values: \"Immediate\", \"WaitForFirstConsumer\""
    - - {"parameters": {"": "a"}}
      - "parameters: Invalid value: \"\": field can not be empty."
    - - {"allowedTopologies": [{"matchLabelExpressions": [{"key": "a", "values": []}]}]}
      - "allowedTopologies[0].matchLabelExpressions[0].values: Required value"
    - - {"allowedTopologies": [{"matchLabelExpressions": [{"key": "a", "values": ["b", "b"]}]}]}
      - "allowedTopologies[0].matchLabelExpressions[0].values[1]: Duplicate value: \"b\""
    - - {"allowedTopologies": [{"matchLabelExpressions": [{"key": "a", "values": ["b"]}, {"key": "a", "values": ["c"]}]}]}
      - "allowedTopologies[0].matchLabelExpressions[1].key: Duplicate value: \"a\""
    - - {"mountOptions": ["a b"]}
  update:
    - - {"provisioner": "x"}
      - "provisioner: Forbidden: updates to provisioner are forbidden."
    - - {"parameters": {"a": "b"}}
      - "parameters: Forbidden: updates to parameters are forbidden."
    - - {"reclaimPolicy": "Retain"}
      - "reclaimPolicy: Forbidden: updates to reclaimPolicy are forbidden."
    - - {"volumeBindingMode": "WaitForFirstConsumer"}
      - "volumeBindingMode: Invalid value: \"WaitForFirstConsumer\": field is immutable"
    - - {"allowVolumeExpansion": true}
- path: /api/v1/persistentvolumes
  object: {"metadata": {"name": "r"}, "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/a"}}}
  create:
    - - {"spec": {"capacity": {"cpu": 1}}}
      - "spec.capacity: Unsupported value: {\"storage\":\"1Gi\",\"cpu\":\"1\"}: supported values: \"storage\""
    - - {"spec": {"capacity": null}}
      - "spec.capacity: Required value"
      - "spec.capacity: Unsupported value: null: supported values: \"storage\""
    - - {"spec": {"accessModes": null}}
      - "spec.accessModes: Required value"
    - - {"spec": {"hostPath": null}}
      - "spec: Required value: must specify a volume type"
    - - {"spec": {"nfs": {"server": "a", "path": "/b"}}}
      - "spec.nfs: Forbidden: may not specify more than 1 volume type"
    - - {"spec": {"hostPath": {"path": "../a"}}}
      - "spec.hostPath.path: Invalid value: \"../a\": must not contain '..'"
    - - {"spec": {"hostPath": {"path": "/"}, "persistentVolumeReclaimPolicy": "Recycle"}}
      - "spec.persistentVolumeReclaimPolicy: Forbidden: may not be 'recycle' for a hostPath mount of '/'"
    - - {"spec": {"persistentVolumeReclaimPolicy": "Foo"}}
      - "spec.persistentVolumeReclaimPolicy: Unsupported value: \"Foo\": supported values: \"Delete\", \"Recycle\", \"Retain\""
    - - {"spec": {"volumeMode": "Foo"}}
      - "spec.volumeMode: Unsupported value: \"Foo\": supported values: \"Block\", \"Filesystem\""
    - - {"spec": {"storageClassName": "A b"}}
      - "spec.storageClassName: Invalid value: \"A b\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
    - - {"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": []}}}}
      - "spec.nodeAffinity.required.nodeSelectorTerms: Required value: must have at least one node selector term"
    - - {"spec": {"hostPath": null, "local": {"path": "/a"}}}
      - "spec.nodeAffinity: Required value: Local volume requires node affinity"
    - - {"spec": {"hostPath": null, "csi": {"driver": "a b"}}}
      - "spec.csi.driver: Invalid value: \"a b\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
      - "spec.csi.volumeHandle: Required value"
    - - {"spec": {"claimRef": {"name": "a"}}}
  update:
    - - {"spec": {"hostPath": {"path": "/b"}}}
      - "spec.persistentvolumesource: Forbidden: spec.persistentvolumesource is immutable after creation\n@@ -2,7 +2,7 @@\n  \"GCEPersistentDisk\": null,\n  \"AWSElasticBlockStore\": null,\n  \"HostPath\": {\n-  \"Path\": \"/a\",\n+  \"Path\": \"/b\",\n   \"Type\": \"\"\n  },\n  \"Glusterfs\": null,\n"
    - - {"spec": {"capacity": {"storage": "2Gi"}}}
    - - {"spec": {"volumeMode": "Block"}}
      - "volumeMode: Invalid value: \"Block\": field is immutable"
    - - {"spec": {"persistentVolumeReclaimPolicy": "Delete"}}
    - - {"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "a", "operator": "Exists"}]}]}}}}
- path: /api/v1/namespaces/d/resourcequotas
  object: {"metadata": {"name": "r"}, "spec": {"hard": {"pods": 1}}}
  create:
    - - {"spec": {"hard": {"foo": 1}}}
      - "spec.hard[foo]: Invalid value: \"foo\": must be a standard resource type or fully qualified"
      - "spec.hard[foo]: Invalid value: \"foo\": must be a standard resource for quota"
    - - {"spec": {"hard": {"pods": "1500m"}}}
      - "spec.hard[pods]: Invalid value: \"1500m\": must be an integer"
    - - {"spec": {"hard": {"pods": -1}}}
      - "spec.hard[pods]: Invalid value: \"-1\": must be greater than or equal to 0"
    - - {"spec": {"hard": {"requests.foo/bar": 1}}}
    - - {"spec": {"hard": {"count/pods": 1}}}
    - - {"spec": {"hard": {"count/foo.bar": 1}}}
    - - {"spec": {"scopes": ["Foo"]}}
      - "spec.scopes: Invalid value: [\"Foo\"]: unsupported scope"
    - - {"spec": {"scopes": ["BestEffort", "NotBestEffort"]}}
      - "spec.scopes: Invalid value: [\"BestEffort\",\"NotBestEffort\"]: conflicting scopes"
    - - {"spec": {"scopes": ["BestEffort"], "hard": {"cpu": 1}}}
      - "spec.scopes: Invalid value: [\"BestEffort\"]: unsupported scope applied to resource"
    - - {"spec": {"scopeSelector": {"matchExpressions": [{"scopeName": "PriorityClass", "operator": "In"}]}}}
      - "spec.scopeSelector.matchExpressions.values: Required value: must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"
    - - {"spec": {"scopeSelector": {"matchExpressions": [{"scopeName": "Terminating", "operator": "In", "values": ["a"]}]}}}
      - "spec.scopeSelector.matchExpressions.operator: Invalid value: \"In\": must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity"
  update:
    - - {"spec": {"scopes": ["BestEffort"]}}
      - "spec.scopes: Invalid value: [\"BestEffort\"]: field is immutable"
    - - {"spec": {"hard": {"pods": 2}}}
- path: /api/v1/namespaces/d/limitranges
  object: {"metadata": {"name": "r"}, "spec": {"limits": [{"type": "Container", "max": {"cpu": 1}}]}}
  create:
    - - {"spec": {"limits": [{"type": "Container", "max": {"cpu": 1}, "min": {"cpu": 2}}]}}
      - "spec.limits[0].min[cpu]: Invalid value: \"2\": min value 2 is greater than max value 1"
      - "spec.limits[0].defaultRequest[cpu]: Invalid value: \"1\": min value 2 is greater than default request value 1"
      - "spec.limits[0].default[cpu]: Invalid value: \"2\": min value 2 is greater than default value 1"
    - - {"spec": {"limits": [{"type": "Foo"}]}}
      - "spec.limits[0].type: Invalid value: \"Foo\": must be a standard limit type or fully qualified"
    - - {"spec": {"limits": [{"type": "Pod", "default": {"cpu": 1}}]}}
      - "spec.limits[0].default: Forbidden: may not be specified when `type` is 'Pod'"
    - - {"spec": {"limits": [{"type": "PersistentVolumeClaim"}]}}
      - "spec.limits[0].limits: Required value: either minimum or maximum storage value is required, but neither was provided"
    - - {"spec": {"limits": [{"type": "Container", "maxLimitRequestRatio": {"cpu": "500m"}}]}}
      - "spec.limits[0].maxLimitRequestRatio[cpu]: Invalid value: \"500m\": ratio 500m is less than 1"
- path: /apis/scheduling.k8s.io/v1/priorityclasses
  object: {"metadata": {"name": "r"}, "value": 5}
  create:
    - - {"value": 1000000001}
      - "value: Forbidden: maximum allowed value of a user defined priority is 1000000000"
    - - {"metadata": {"name": "system-foo"}}
      - "metadata.name: Forbidden: priority class names with 'system-' prefix are reserved for system use only. error: system-foo is not a known system priority class"
    - - {"preemptionPolicy": "Foo"}
      - "preemptionPolicy: Unsupported value: \"Foo\": supported values: \"PreemptLowerPriority\", \"Never\""
    - - {"globalDefault": true}
  update:
    - - {"value": 6}
      - "value: Forbidden: may not be changed in an update."
    - - {"preemptionPolicy": "Never"}
      - "preemptionPolicy: Invalid value: \"Never\": field is immutable"
    - - {"description": "a"}
- path: /api/v1/nodes
  object: {"metadata": {"name": "nodex"}, "spec": {"providerID": "a"}}
  create:
    - - {"metadata": {"name": "a_b"}}
      - "metadata.name: Invalid value: \"a_b\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
    - - {"spec": {"taints": [{"key": "a"}]}}
      - "metadata.taints[0].effect: Required value"
    - - {"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}, {"key": "a", "effect": "NoSchedule"}]}}
      - "metadata.taints[1]: Duplicate value: {\"Key\":\"a\",\"Value\":\"\",\"Effect\":\"NoSchedule\",\"TimeAdded\":null}: taints must be unique by key and effect pair"
  update:
    - - {"spec": {"providerID": "b"}}
      - "spec.providerID: Forbidden: node updates may not change providerID except from \"\" to valid"
    - - {"spec": {"taints": [{"key": "a b", "effect": "Foo"}]}}
      - "metadata.taints[0].key: Invalid value: \"a b\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
      - "metadata.taints[0].effect: Unsupported value: \"Foo\": supported values: \"NoSchedule\", \"PreferNoSchedule\", \"NoExecute\""
    - - {"spec": {"podCIDR": "10.0.0.0/24"}}
    - - {"spec": {"unschedulable": true}}
  status:
    - - {"status": {"capacity": {"cpu": -1}}}
      - "status.capacity.cpu: Invalid value: \"-1\": must be greater than or equal to 0"
      - "status.allocatable.cpu: Invalid value: \"-1\": must be greater than or equal to 0"
    - - {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
- path: /apis/coordination.k8s.io/v1/namespaces/d/leases
  object: {"metadata": {"name": "r"}, "spec": {"holderIdentity": "a"}}
  create:
    - - {"spec": {"leaseDurationSeconds": 0}}
      - "spec.leaseDurationSeconds: Invalid value: 0: must be greater than 0"
    - - {"spec": {"leaseTransitions": -1}}
      - "spec.leaseTransitions: Invalid value: -1: must be greater than or equal to 0"
    - - {"spec": {"holderIdentity": ""}}
