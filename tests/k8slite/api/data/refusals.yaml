# Kinds whose creations and updates were not recorded: what kube-apiserver 1.36 says, by its source.
#
# create and update are merge patches of `object` and what is refused of it, each as FIELD: MESSAGE;
# nothing after the patch: it is accepted. status updates go through /status.
- path: /apis/flowcontrol.apiserver.k8s.io/v1/flowschemas
  object:
    metadata: {name: a}
    spec:
      priorityLevelConfiguration: {name: low}
      rules:
        - subjects: [{kind: User, user: {name: u}}]
          nonResourceRules: [{verbs: [get], nonResourceURLs: [/x]}]
  create:
    - [{}]
    - - {spec: {matchingPrecedence: 1}}
      - "spec.matchingPrecedence: Invalid value: 1: only the schema named 'exempt' may have matchingPrecedence 1"
    - - {spec: {matchingPrecedence: 10001}}
      - "spec.matchingPrecedence: Invalid value: 10001: must not be greater than 10000"
    - - {spec: {distinguisherMethod: {type: ByX}, priorityLevelConfiguration: {name: null}}}
      - 'spec.distinguisherMethod.type: Unsupported value: {"Type":"ByX"}: supported values: "ByNamespace", "ByUser"'
      - "spec.priorityLevelConfiguration.name: Required value: must reference a priority level"
    - - {spec: {rules: [{subjects: []}]}}
      - "spec.rules[0].subjects: Required value: subjects must contain at least one value"
      - "spec.rules[0]: Required value: at least one of resourceRules and nonResourceRules has to be non-empty"
    - - spec:
          rules:
            - subjects:
                - {kind: Robot}
                - {kind: ServiceAccount, serviceAccount: {name: x}, group: {name: g}}
              resourceRules: [{verbs: [fly], apiGroups: ["*", a], resources: [], namespaces: [B]}]
      - 'spec.rules[0].subjects[0].kind: Unsupported value: "Robot": supported values: "Group", "ServiceAccount", "User"'
      - "spec.rules[0].subjects[1].serviceAccount.namespace: Required value: must specify namespace for service account"
      - "spec.rules[0].subjects[1].group: Forbidden: group is forbidden when subject kind is not 'Group'"
      - 'spec.rules[0].resourceRules[0].verbs: Unsupported value: ["fly"]: supported values: "create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"'
      - "spec.rules[0].resourceRules[0].apiGroups: Invalid value: [\"*\",\"a\"]: if '*' is present, must not specify other api groups"
      - "spec.rules[0].resourceRules[0].resources: Required value: resource rules must supply at least one resource"
      - "spec.rules[0].resourceRules[0].namespaces[0]: Invalid value: \"B\": each member of this list must be '*' or a DNS-1123 label; a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')"

- path: /apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations
  object:
    metadata: {name: a}
    spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}
  create:
    - [{}]
    - - {spec: {type: Exempt}}
      - "spec.type: Invalid value: \"Exempt\": type must be 'Exempt' if and only if name is 'exempt'"
      - "spec.limited: Forbidden: must be nil if the type is not Limited"
    - - {spec: {limited: {lendablePercent: 101, limitResponse: {type: Reject}}}}
      - "spec.limited.limitResponse.queuing: Forbidden: must be nil if limited.limitResponse.type is not Limited"
      - "spec.limited.lendablePercent: Invalid value: 101: must be between 0 and 100, inclusive"
    - - {spec: {limited: {limitResponse: {queuing: {queues: 4, handSize: 8}}}}}
      - "spec.limited.limitResponse.queuing.handSize: Invalid value: 8: should not be greater than queues (4)"
    - - {spec: {limited: {limitResponse: {queuing: {queues: 512, handSize: 8}}}}}
      - "spec.limited.limitResponse.queuing.handSize: Invalid value: 8: required entropy bits of deckSize 512 and handSize 8 should not be greater than 60"

- path: /apis/networking.k8s.io/v1/ipaddresses
  object:
    metadata: {name: 10.0.0.1}
    spec: {parentRef: {resource: services, name: s, namespace: d}}
  create:
    - [{}]
    - - {metadata: {name: ten}, spec: {parentRef: null}}
      - 'metadata.name: Invalid value: "ten": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)'
      - "spec.parentRef: Required value"
    - - {spec: {parentRef: {resource: null, name: null}}}
      - "spec.parentRef.resource: Required value"
      - "spec.parentRef.name: Required value"
  update:
    - - {spec: {parentRef: {name: other}}}
      - 'spec.parentRef: Invalid value: {"Group":"","Resource":"services","Namespace":"d","Name":"other"}: field is immutable'

- path: /apis/networking.k8s.io/v1/servicecidrs
  object: {metadata: {name: a}, spec: {cidrs: [10.0.0.0/24]}}
  create:
    - [{}]
    - - {spec: {cidrs: null}}
      - "spec.cidrs: Required value: at least one CIDR required"
    - - {spec: {cidrs: [10.0.0.0/24, 10.1.0.0/24]}}
      - 'spec.cidrs: Invalid value: ["10.0.0.0/24","10.1.0.0/24"]: may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64'
  update:
    - [{spec: {cidrs: [10.0.0.0/24, "2001:db8::/112"]}}]
    - - {spec: {cidrs: [10.1.0.0/24]}}
      - 'spec.cidrs[0]: Invalid value: "10.1.0.0/24": field is immutable'

- path: /apis/storage.k8s.io/v1/csinodes
  object: {metadata: {name: n}, spec: {drivers: [{name: d.io, nodeID: x, topologyKeys: [a]}]}}
  create:
    - [{}]
    - - {spec: {drivers: [{name: d.io}, {name: d.io, nodeID: y, allocatable: {count: -1}}]}}
      - "spec.drivers[0].nodeID: Required value"
      - "spec.drivers[1].allocatable.count: Invalid value: -1: must be greater than or equal to 0"
      - 'spec.drivers[1].name: Duplicate value: "d.io"'
  update:
    - [{spec: {drivers: []}}]
    - [{spec: {drivers: [{name: d.io, nodeID: x, topologyKeys: [a], allocatable: {count: 3}}]}}]
    - - {spec: {drivers: [{name: d.io, nodeID: y, topologyKeys: [a]}]}}
      - 'spec.drivers: Invalid value: {"Name":"d.io","NodeID":"y","TopologyKeys":["a"],"Allocatable":null}: field is immutable'

- path: /apis/storage.k8s.io/v1/volumeattachments
  object:
    metadata: {name: a}
    spec: {attacher: d.io, nodeName: n, source: {persistentVolumeName: p}}
  create:
    - [{}]
    - - {spec: {source: {persistentVolumeName: null}}}
      - "spec.source: Required value: must specify exactly one of inlineVolumeSpec and persistentVolumeName"
  update:
    - - {spec: {nodeName: other}}
      - 'spec: Invalid value: {"Attacher":"d.io","Source":{"PersistentVolumeName":"p","InlineVolumeSpec":null},"NodeName":"other"}: field is immutable'

- path: /apis/storage.k8s.io/v1/volumeattributesclasses
  object: {metadata: {name: a}, driverName: d.io, parameters: {iops: "5"}}
  create:
    - [{}]
    - - {driverName: null, parameters: null}
      - "driverName: Required value"
      - "parameters: Required value: must contain at least one key/value pair"
  update:
    - - {parameters: {iops: "6"}}
      - "parameters: Forbidden: updates to parameters are forbidden."

- path: /apis/resource.k8s.io/v1/namespaces/d/resourceclaims
  object:
    metadata: {name: a}
    spec: {devices: {requests: [{name: r, exactly: {deviceClassName: c}}]}}
  create:
    - [{}]
    - - {spec: {devices: {requests: [{name: r}, {name: r, exactly: {allocationMode: Some}}]}}}
      - "spec.devices.requests[0]: Required value: exactly one of `exactly` or `firstAvailable` is required"
      - "spec.devices.requests[1].exactly.deviceClassName: Required value"
      - 'spec.devices.requests[1].exactly.allocationMode: Unsupported value: "Some": supported values: "All", "ExactCount"'
      - 'spec.devices.requests[1]: Duplicate value: "r"'
    - - {spec: {devices: {constraints: [{requests: [other], matchAttribute: x}]}}}
      - "spec.devices.constraints[0].requests[0]: Invalid value: \"other\": must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"
      - 'spec.devices.constraints[0].matchAttribute: Invalid value: "x": a fully qualified name must be a domain and a name separated by a slash'
  update:
    - - {spec: {devices: {requests: [{name: q, exactly: {deviceClassName: c, allocationMode: All}}]}}}
      - 'spec: Invalid value: {"Devices":{"Requests":[{"Name":"q","Exactly":{"DeviceClassName":"c","Selectors":null,"AllocationMode":"All","Count":0,"AdminAccess":null,"Tolerations":null,"Capacity":null},"FirstAvailable":null}],"Constraints":null,"Config":null}}: field is immutable'

- path: /apis/resource.k8s.io/v1/resourceslices
  object:
    metadata: {name: a}
    spec: {driver: d.io, nodeName: n, pool: {name: p, resourceSliceCount: 1}}
  create:
    - [{}]
    - - {spec: {allNodes: true, pool: {resourceSliceCount: null}}}
      - "spec.pool.resourceSliceCount: Invalid value: 0: must be greater than zero"
      - 'spec: Invalid value: "{`nodeName`, `allNodes`}": exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required, but multiple fields are set'
    - - {spec: {devices: [{name: x, attributes: {v: {version: one}}}]}}
      - 'spec.devices[0].attributes[v].version: Invalid value: "one": must be a string compatible with semver.org spec 2.0.0'

- path: /apis/certificates.k8s.io/v1/certificatesigningrequests
  object:
    metadata: {name: a}
    spec: {request: YQ==, signerName: example.com/x, usages: [client auth]}
  create:
    - - {spec: {signerName: x, usages: null, expirationSeconds: 5}}
      - 'spec.request: Invalid value: "YQ==": PEM block type must be CERTIFICATE REQUEST'
      - "spec.usages: Required value"
      - "spec.signerName: Invalid value: \"x\": must be a fully qualified domain and path of the form 'example.com/signer-name'"
      - "spec.expirationSeconds: Invalid value: 5: may not specify a duration less than 600 seconds (10 minutes)"

- path: /apis/storage.k8s.io/v1/csidrivers
  object: {metadata: {name: d.io}, spec: {}}
  update:
    - - {spec: {attachRequired: false}}
      - "spec.attachedRequired: Invalid value: false: field is immutable"

- path: /apis/scheduling.k8s.io/v1/priorityclasses
  object: {metadata: {name: p}, value: 5}
  update:
    - - {value: 6, preemptionPolicy: Never}
      - "value: Forbidden: may not be changed in an update."
      - 'preemptionPolicy: Invalid value: "Never": field is immutable'

- path: /api/v1/namespaces/d/resourcequotas
  object: {metadata: {name: q}, spec: {hard: {pods: "3"}, scopes: [BestEffort]}}
  create:
    - [{}]
    - - {spec: {hard: {cpu: "1"}, scopes: [BestEffort, NotBestEffort]}}
      - 'spec.scopes: Invalid value: ["BestEffort","NotBestEffort"]: unsupported scope applied to resource'
      - 'spec.scopes: Invalid value: ["BestEffort","NotBestEffort"]: conflicting scopes'
    - - {spec: {hard: {pods: "1.5"}}}
      - 'spec.hard[pods]: Invalid value: "1500m": must be an integer'
  update:
    - - {spec: {scopes: null}}
      - "spec.scopes: Invalid value: null: field is immutable"

- path: /api/v1/namespaces/d/limitranges
  object: {metadata: {name: q}, spec: {limits: [{type: Container, max: {cpu: "2"}}]}}
  create:
    - - spec:
          limits:
            - type: Container
              max: {cpu: "2"}
              min: {cpu: "1"}
              default: {cpu: "3"}
              defaultRequest: {cpu: "2"}
              maxLimitRequestRatio: {cpu: "4"}
      - 'spec.limits[0].default[cpu]: Invalid value: "2": default value 3 is greater than max value 2'
      - 'spec.limits[0].maxLimitRequestRatio[cpu]: Invalid value: "4": ratio 4 is greater than max/min = 2.000000'

- path: /api/v1/namespaces/d/secrets
  object: {metadata: {name: s}, type: kubernetes.io/dockerconfigjson, data: {.dockerconfigjson: e30=}}
  create:
    - [{}]
    - - {data: {.dockerconfigjson: YQ==}}
      - "data[.dockerconfigjson]: Invalid value: \"<secret contents redacted>\": invalid character 'a' looking for beginning of value"

- path: /api/v1/namespaces/d/persistentvolumeclaims
  object:
    metadata: {name: c}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
  update:
    - [{spec: {storageClassName: fast}}]
    - [{spec: {volumeName: v}}]
    - - {spec: {accessModes: [ReadOnlyMany]}}
      - |
        spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims
        @@ -1,6 +1,6 @@
         {
          "AccessModes": [
        -  "ReadWriteOnce"
        +  "ReadOnlyMany"
          ],
          "Selector": null,
          "Resources": {

- path: /api/v1/persistentvolumes
  object:
    metadata: {name: v}
    spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], nfs: {server: a, path: /b}}
  create:
    - - {spec: {nfs: null, local: {path: /x}}}
      - "spec.nodeAffinity: Required value: Local volume requires node affinity"
  update:
    - - {spec: {nfs: {path: /c}}}
      - |
        spec.persistentvolumesource: Forbidden: spec.persistentvolumesource is immutable after creation
        @@ -5,7 +5,7 @@
          "Glusterfs": null,
          "NFS": {
           "Server": "a",
        -  "Path": "/b",
        +  "Path": "/c",
           "ReadOnly": false
          },
          "RBD": null,

- path: /apis/batch/v1/namespaces/d/jobs
  object:
    metadata: {name: j}
    spec:
      suspend: true
      template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}
  update:
    - [{spec: {template: {spec: {nodeSelector: {a: b}}}}}]
    - [{spec: {parallelism: 3}}]
    - - {spec: {completions: 3}}
      - "spec.completions: Invalid value: 3: field is immutable"
    - - {spec: {completionMode: Indexed, completions: 1}}
      - 'spec.completionMode: Invalid value: "Indexed": field is immutable'

- path: /api/v1/namespaces/d/pods
  object: {metadata: {name: p}, spec: {containers: [{name: c, image: i}]}}
  create:
    - - {spec: {nodeName: n, schedulingGates: [{name: a.b/c}]}}
      - "spec.nodeName: Forbidden: cannot be set until all schedulingGates have been cleared"
    - - {metadata: {annotations: {controller.kubernetes.io/pod-deletion-cost: x}}}
      - 'metadata.annotations[controller.kubernetes.io/pod-deletion-cost]: Invalid value: "x": must be a 32bit integer'
  update:
    - [{spec: {activeDeadlineSeconds: 5}}]
    - - {spec: {containers: []}}
      - "spec.containers: Required value"
      - "spec.containers: Forbidden: pod updates may not add or remove containers"
  status:
    - [{status: {phase: Running, podIPs: [{ip: 10.0.0.1}]}}]
    - - {status: {podIPs: [{ip: ten}], conditions: [{type: "a b", status: "True"}]}}
      - "status.conditions[0].Type: Invalid value: \"a b\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
      - 'status.podIPs[0]: Invalid value: "ten": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)'

- path: /api/v1/namespaces
  object: {metadata: {name: n}}
  status:
    - - {status: {phase: Terminating}}
      - "status.Phase: Invalid value: \"Terminating\": may only be 'Active' if `deletionTimestamp` is empty"

- path: /api/v1/namespaces/d/services
  object: {metadata: {name: s}, spec: {ports: [{port: 80}]}}
  create:
    - - {spec: {externalIPs: [127.0.0.1]}}
      - 'spec.externalIPs[0]: Invalid value: "127.0.0.1": may not be in the loopback range (127.0.0.0/8, ::1/128)'
  status:
    - - {status: {loadBalancer: {ingress: [{ip: 1.2.3.4}]}}}
      - "status.loadBalancer.ingress: Forbidden: may only be used when `spec.type` is 'LoadBalancer'"

- path: /apis/apps/v1/namespaces/d/deployments
  object:
    metadata: {name: x}
    spec:
      selector: {matchLabels: {a: b}}
      template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}
  status:
    - [{status: {replicas: 2, readyReplicas: 1}}]
    - - {status: {replicas: 1, readyReplicas: 2, availableReplicas: -1}}
      - "status.availableReplicas: Invalid value: -1: must be greater than or equal to 0"
      - "status.readyReplicas: Invalid value: 2: cannot be greater than status.replicas"
