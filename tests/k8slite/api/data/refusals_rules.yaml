# What other tables leave out. `stored`: a change, and what becomes of it.
- path: /apis/coordination.k8s.io/v1/namespaces/d/leases
  object: {metadata: {name: a}, spec: {holderIdentity: a}}
  stored: # coordinated leader election is off in a stock server
    - [{spec: {strategy: Foo, preferredHolder: b}}, {}]

- path: /apis/storage.k8s.io/v1/csidrivers
  object: {metadata: {name: a}, spec: {tokenRequests: [{audience: a}]}}
  stored:
    - [{spec: {preventPodSchedulingIfMissing: true}}, {}]
    - [{spec: {serviceAccountTokenInSecrets: true}}, {spec: {serviceAccountTokenInSecrets: true}}]
  create:
    - - {spec: {tokenRequests: null, serviceAccountTokenInSecrets: true}}
      - "spec.serviceAccountTokenInSecrets: Invalid value: true: serviceAccountTokenInSecrets is set but no tokenRequests are specified"
    - - {spec: {nodeAllocatableUpdatePeriodSeconds: 9}}
      - "spec.nodeAllocatableUpdatePeriodSeconds: Invalid value: 9: must be greater than or equal to 10 seconds"
    - - {spec: {tokenRequests: [{audience: a, expirationSeconds: 599}, {audience: a, expirationSeconds: 1}, {audience: b, expirationSeconds: 4294967297}]}}
      - "spec.tokenRequests[0].expirationSeconds: Invalid value: 599: may not specify a duration less than 10 minutes"
      - 'spec.tokenRequests[1].audience: Duplicate value: "a"'
      - "spec.tokenRequests[2].expirationSeconds: Invalid value: 4294967297: may not specify a duration larger than 2^32 seconds"

- path: /api/v1/namespaces/d/pods
  object: {metadata: {name: a, labels: {app: x}}, spec: {containers: [{name: c, image: i}]}}
  stored:
    - - {spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: t, whenUnsatisfiable: ScheduleAnyway, labelSelector: {}, matchLabelKeys: [app, other]}]}}
      - {spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: t, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchExpressions: [{key: app, operator: In, values: [x]}]}, matchLabelKeys: [app, other]}]}}
    - [{spec: {schedulingGroup: {podGroupName: a}}}, {}]
    - [{spec: {containers: [{name: c, image: i, lifecycle: {stopSignal: SIGTERM}}]}}, {}]
  create:
    - - {spec: {containers: [{name: c, image: i, env: [{name: A, valueFrom: {fieldRef: {apiVersion: v2, fieldPath: metadata.name}}}]}]}}
      - 'spec.containers[0].env[0].valueFrom.fieldRef.fieldPath: Invalid value: "metadata.name": error converting fieldPath: unsupported pod version: v2'
    - - {spec: {resources: {claims: []}}}
      - "spec.resources.claims: Forbidden: claims may not be set for Resources at pod-level"
    - - {spec: {volumes: [{name: v, ephemeral: {volumeClaimTemplate: {metadata: {uid: a, finalizers: []}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}}}}]}}
      - "spec.volumes[0].ephemeral.volumeClaimTemplate.metadata.uID: Forbidden: cannot be set"
      - "spec.volumes[0].ephemeral.volumeClaimTemplate.metadata.finalizers: Forbidden: cannot be set"

    - - {spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: In, values: [b c]}]}]}}}}}
      - "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].values[0]: Invalid value: \"b c\": a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')"
    - - {spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: t, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: x}}, matchLabelKeys: [app]}]}}
      - 'spec.topologySpreadConstraints[0][0]: Invalid value: "app": exists in both matchLabelKeys and labelSelector'
    - - {spec: {dnsConfig: {nameservers: [010.0.0.1, "::ffff:10.0.0.1", ten]}}}
      - 'spec.dnsConfig.nameservers[0]: Invalid value: "010.0.0.1": must not have leading 0s'
      - 'spec.dnsConfig.nameservers[1]: Invalid value: "::ffff:10.0.0.1": must not be an IPv4-mapped IPv6 address'
      - 'spec.dnsConfig.nameservers[2]: Invalid value: "ten": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)'
    - - {spec: {dnsConfig: {searches: [_sip._tcp.a_b.example.com, ., example.com., a-_]}}}
      - "spec.dnsConfig.searches[3]: Invalid value: \"a-_\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?(\\._?[a-z0-9]([-_a-z0-9]*[a-z0-9])?)*')"
    - - {metadata: {annotations: {seccomp.security.alpha.kubernetes.io/pod: my}}}
      - 'metadata.annotations.seccomp.security.alpha.kubernetes.io/pod: Invalid value: "my": must be a valid seccomp profile'
  update:
    - - {metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}}}
      - "metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]: Forbidden: may not add AppArmor annotations"
  status:
    - - {status: {podIP: 10.0.0.1}}
    - - {status: {hostIP: 10.0.0.1, hostIPs: [{ip: 10.0.0.2}]}}
      - 'status.hostIPs[0].ip: Invalid value: "10.0.0.2": must be equal to `hostIP`'
    - - {status: {observedGeneration: -1, qosClass: Guaranteed}}
      - "status.observedGeneration: Invalid value: -1: must be a non-negative integer"
      - 'status.qosClass: Invalid value: "Guaranteed": field is immutable'
    - - {status: {resourceClaimStatuses: [{name: a}]}}
      - 'status.resourceClaimStatuses[0].name: Invalid value: "a": must match the name of an entry in `spec.resourceClaims`'
    - - {status: {containerStatuses: [{name: c, user: {linux: {uid: -1, gid: 0}}, allocatedResourcesStatus: [{name: a/b, resources: [{resourceID: x, health: Fine}]}]}]}}
      - "status.containerStatuses[0].user.linux.uid: Invalid value: -1: must be between 0 and 2147483647, inclusive"
      - "status.containerStatuses[0].allocatedResourcesStatus[0].name: Invalid value: \"a/b\": must match one of the container's resource requests"
      - 'status.containerStatuses[0].allocatedResourcesStatus[0].resources[0].health: Unsupported value: "Fine": supported values: "Healthy", "Unhealthy", "Unknown"'

- path: /api/v1/namespaces/d/persistentvolumeclaims
  object: {metadata: {name: a}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}}
  status:
    - - {status: {allocatedResources: {cpu: 1, storage: -1}}}
      - 'status.allocatedResources: Unsupported value: "cpu": supported values: "storage"'
      - "status.allocatedResources[storage]: Invalid value: -1: must be a valid resource quantity"
    - - {status: {allocatedResourceStatuses: {storage: Growing}}}
      - 'status.allocatedResourceStatuses: Unsupported value: "storage": supported values: "ControllerResizeInProgress", "ControllerResizeInfeasible", "NodeResizeInProgress", "NodeResizeInfeasible", "NodeResizePending"'

- path: /api/v1/nodes
  object: {metadata: {name: a}}
  status:
    - - {status: {declaredFeatures: [B, A, low]}}
      - 'status.declaredFeatures[1]: Invalid value: "A": list must be sorted alphabetically'
      - "status.declaredFeatures[2]: Invalid value: \"low\": invalid feature name \"low\": must start with an UpperCamelCase segment, with subsequent segments separated by '/' (e.g., MyFeature or MyFeature/mySubFeature), and contain only alphanumeric characters and slashes"

- path: /api/v1/namespaces/d/services
  object: {metadata: {name: a}, spec: {type: LoadBalancer, ports: [{port: 80}]}}
  create:
    - - {spec: {loadBalancerSourceRanges: [10.0.0.0/08, 10.0.0.0/255.0.0.0]}}
      - 'spec.LoadBalancerSourceRanges[0]: Invalid value: "10.0.0.0/08": must not have leading 0s in IP or prefix length'
      - 'spec.LoadBalancerSourceRanges[1]: Invalid value: "10.0.0.0/255.0.0.0": must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)'

- path: /apis/apps/v1/namespaces/d/deployments
  object: {metadata: {name: a}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}
  create: # templates were never asked for it
    - [{spec: {template: {spec: {containers: [{name: c, image: " i"}]}}}}]

- path: /apis/networking.k8s.io/v1/ingressclasses
  object: {metadata: {name: a}, spec: {controller: a.b/c, parameters: {scope: Cluster, kind: a, name: b}}}
  create:
    - - {spec: {parameters: {kind: a/b, name: null}}}
      - "spec.parameters.kind: Invalid value: \"a/b\": may not contain '/'"
      - "spec.parameters.name: Required value"

- path: /apis/node.k8s.io/v1/runtimeclasses
  object: {metadata: {name: a}, handler: a}
  create:
    - - {overhead: {podFixed: {cpu: "-1"}}}
      - 'overhead.limits[cpu]: Invalid value: "-1": must be greater than or equal to 0'

- path: /apis/discovery.k8s.io/v1/namespaces/d/endpointslices
  object: {metadata: {name: a}, addressType: IPv4, endpoints: [{addresses: [10.0.0.1]}]}
  create:
    - - {endpoints: [{addresses: [10.0.0.1], hints: {forZones: [{name: a}, {name: a}]}}]}
      - 'endpoints[0].hints.forZones[1].name: Duplicate value: "a"'
    - - {endpoints: [{addresses: ["::1:1"]}]}
      - 'endpoints[0].addresses: Invalid value: "::1:1": must be an IPv4 address'
    - - {addressType: IPv6, endpoints: [{addresses: ["2001:DB8::1"]}]}
      - 'endpoints[0].addresses[0]: Invalid value: "2001:DB8::1": must be in canonical form ("2001:db8::1")'

- path: /apis/policy/v1/namespaces/d/poddisruptionbudgets
  object: {metadata: {name: a}, spec: {minAvailable: 1, selector: {}}}
  status:
    - - {status: {conditions: [{type: A, status: "Yes"}, {type: A, status: "True", reason: 1st, lastTransitionTime: "2020-01-01T00:00:00Z"}]}}
      - 'status.conditions[0].status: Unsupported value: "Yes": supported values: "False", "True", "Unknown"'
      - "status.conditions[0].lastTransitionTime: Required value"
      - "status.conditions[0].reason: Required value"
      - 'status.conditions[1].type: Duplicate value: "A"'
      - "status.conditions[1].reason: Invalid value: \"1st\": a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric characters or '_,:', and must end with an alphanumeric character or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName',  or 'ReasonA,ReasonB',  or 'ReasonA:ReasonB', regex used for validation is '[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?')"

- path: /apis/resource.k8s.io/v1/namespaces/d/resourceclaims
  object: {metadata: {name: a}, spec: {devices: {requests: [{name: r, exactly: {deviceClassName: c}}]}}}
  status:
    - - {status: {reservedFor: [{resource: pods, name: p, uid: u}]}}
      - "status.reservedFor: Forbidden: may not be specified when `allocated` is not set"
    - - {status: {allocation: {devices: {results: [{request: r, driver: d, pool: p, device: x}]}}, reservedFor: [{resource: pods, name: p}], devices: [{driver: d, pool: p, device: y}]}}
      - "status.reservedFor[0].uid: Required value"
      - 'status.devices[0]: Invalid value: "d/p/y": must be an allocated device in the claim'
    - - {status: {allocation: {devices: {results: [{request: other, driver: d, device: X}]}}}}
      - "status.allocation.devices.results[0].request: Invalid value: \"other\": must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"
      - "status.allocation.devices.results[0].pool: Required value"
      - "status.allocation.devices.results[0].device: Invalid value: \"X\": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')"

- path: /apis/apps/v1/namespaces/d/deployments
  object: {metadata: {name: d}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}
  create:
    - - {spec: {strategy: {rollingUpdate: {maxSurge: '0', maxUnavailable: x}}}}
      - 'spec.strategy.rollingUpdate.maxUnavailable: Invalid value: "x": a valid percent string must be a numeric string followed by an ending ''%'' (e.g. ''1%'',  or ''93%'', regex used for validation is ''[0-9]+%'')'
      - 'spec.strategy.rollingUpdate.maxSurge: Invalid value: "0": a valid percent string must be a numeric string followed by an ending ''%'' (e.g. ''1%'',  or ''93%'', regex used for validation is ''[0-9]+%'')'
      - 'spec.strategy.rollingUpdate.maxUnavailable: Invalid value: "x": may not be 0 when `maxSurge` is 0'

- path: /apis/apps/v1/namespaces/d/daemonsets
  object: {metadata: {name: d}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}
  create:
    - - {spec: {updateStrategy: {rollingUpdate: {maxSurge: '3', maxUnavailable: 1}}}}
      - 'spec.updateStrategy.rollingUpdate.maxSurge: Invalid value: "3": a valid percent string must be a numeric string followed by an ending ''%'' (e.g. ''1%'',  or ''93%'', regex used for validation is ''[0-9]+%'')'
      - 'spec.updateStrategy.rollingUpdate.maxSurge: Invalid value: "3": may not be set when maxUnavailable is non-zero'

- path: /apis/apps/v1/namespaces/d/statefulsets
  object: {metadata: {name: d}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}, volumeClaimTemplates: [{metadata: {name: v}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}}]}}
  create:
    - - {spec: {template: {metadata: {annotations: {controller.kubernetes.io/pod-deletion-cost: x}}, spec: {hostname: A_, subdomain: B_}}}}
      - 'spec.template.annotations[controller.kubernetes.io/pod-deletion-cost]: Invalid value: "x": must be a 32bit integer'
      - 'spec.template.annotations[controller.kubernetes.io/pod-deletion-cost]: Invalid value: "x": must be a 32bit integer'
    - - {spec: {replicas: -1, volumeClaimTemplates: [{metadata: {name: v}, spec: {accessModes: [ReadWriteOnce]}}]}}
      - 'spec.volumeClaimTemplates[0].spec.resources[storage]: Required value'
      - 'spec.replicas: Invalid value: -1: must be greater than or equal to 0'
  update:
    - - {spec: {volumeClaimTemplates: [{metadata: {name: v}, spec: {}}]}}
      - 'spec: Forbidden: updates to statefulset spec for fields other than ''replicas'', ''ordinals'', ''template'', ''updateStrategy'', ''revisionHistoryLimit'', ''persistentVolumeClaimRetentionPolicy'' and ''minReadySeconds'' are forbidden'

- path: /apis/batch/v1/namespaces/d/jobs
  object: {metadata: {name: j}, spec: {suspend: true, template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}
  update:
    - [{spec: {template: {metadata: {annotations: {a: b}}, spec: {nodeSelector: {a: b}, affinity: {nodeAffinity: {}}, containers: [{name: c, image: i, resources: {limits: {cpu: 1}}}]}}}}]
    - - {spec: {template: {metadata: {annotations: {a: b}}, spec: {affinity: {podAffinity: {}}}}}}
      - 'spec.template.spec: Invalid value: {"Volumes":null,"InitContainers":null,"Containers":[{"Name":"c","Image":"i","Command":null,"Args":null,"WorkingDir":"","Ports":null,"EnvFrom":null,"Env":null,"Resources":{"Limits":null,"Requests":null,"Claims":null},"ResizePolicy":null,"RestartPolicy":null,"RestartPolicyRules":null,"VolumeMounts":null,"VolumeDevices":null,"LivenessProbe":null,"ReadinessProbe":null,"StartupProbe":null,"Lifecycle":null,"TerminationMessagePath":"/dev/termination-log","TerminationMessagePolicy":"File","ImagePullPolicy":"Always","SecurityContext":null,"Stdin":false,"StdinOnce":false,"TTY":false}],"EphemeralContainers":null,"RestartPolicy":"Never","TerminationGracePeriodSeconds":30,"ActiveDeadlineSeconds":null,"DNSPolicy":"ClusterFirst","NodeSelector":null,"ServiceAccountName":"","AutomountServiceAccountToken":null,"NodeName":"","SecurityContext":{"HostNetwork":false,"HostPID":false,"HostIPC":false,"ShareProcessNamespace":null,"HostUsers":null,"SELinuxOptions":null,"WindowsOptions":null,"RunAsUser":null,"RunAsGroup":null,"RunAsNonRoot":null,"SupplementalGroups":null,"SupplementalGroupsPolicy":null,"FSGroup":null,"FSGroupChangePolicy":null,"Sysctls":null,"SeccompProfile":null,"AppArmorProfile":null,"SELinuxChangePolicy":null},"ImagePullSecrets":null,"Hostname":"","Subdomain":"","SetHostnameAsFQDN":null,"Affinity":{"NodeAffinity":null,"PodAffinity":{"RequiredDuringSchedulingIgnoredDuringExecution":null,"PreferredDuringSchedulingIgnoredDuringExecution":null},"PodAntiAffinity":null},"SchedulerName":"default-scheduler","Tolerations":null,"HostAliases":null,"PriorityClassName":"","Priority":null,"PreemptionPolicy":null,"DNSConfig":null,"ReadinessGates":null,"RuntimeClassName":null,"Overhead":null,"EnableServiceLinks":null,"TopologySpreadConstraints":null,"OS":null,"SchedulingGates":null,"ResourceClaims":null,"Resources":null,"HostnameOverride":null,"SchedulingGroup":null}: field is immutable'
  status:
    - - {status: {startTime: '2020-01-01T00:00:00Z', completionTime: '2019-01-01T00:00:00Z'}}
      - 'status.completionTime: Invalid value: "2019-01-01T00:00:00Z": cannot set completionTime when there is no Complete=True condition'
      - 'status.completionTime: Invalid value: "2019-01-01T00:00:00Z": must be equal to or after `startTime`'
    - - {status: {startTime: '2020-01-01T00:00:00Z', completionTime: '2020-01-01T00:00:00Z', uncountedTerminatedPods: {failed: [a]}, conditions: [{type: SuccessCriteriaMet, status: 'True'}, {type: Complete, status: 'True'}]}}
      - 'status.uncountedTerminatedPods: Invalid value: {"Succeeded":null,"Failed":["a"]}: must be empty for finished job'
  stored:
    - [{spec: {template: {metadata: {labels: {a: b}}}}}, {metadata: {labels: {a: b}}, spec: {template: {metadata: {labels: {a: b}}}}}]
    - [{metadata: {labels: {c: d}}, spec: {template: {metadata: {labels: {a: b}}}}}, {metadata: {labels: {controller-uid: null, job-name: null, batch.kubernetes.io/controller-uid: null, batch.kubernetes.io/job-name: null, c: d}}, spec: {template: {metadata: {labels: {a: b}}}}}]

- path: /apis/batch/v1/namespaces/d/cronjobs
  object: {metadata: {name: j}, spec: {schedule: '* * * * *', jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}}}
  create:
    - - {spec: {schedule: TZ=UTC}}
      - 'spec.schedule: Invalid value: "TZ=UTC": invalid schedule format: runtime error: slice bounds out of range [:-1]'
      - 'spec.schedule: Invalid value: "TZ=UTC": cannot use TZ or CRON_TZ in schedule, use timeZone field instead'
    - [{spec: {schedule: '1,,2 */70 ? jan-FEB sun'}}]
    - - {spec: {schedule: 1-2-3/4/5 * * * *}}
      - 'spec.schedule: Invalid value: "1-2-3/4/5 * * * *": too many hyphens: 1-2-3/4/5'
    - - {spec: {schedule: x-2 * * * *}}
      - 'spec.schedule: Invalid value: "x-2 * * * *": failed to parse int from x: strconv.Atoi: parsing "x": invalid syntax'
    - - {spec: {schedule: '*/0 * * * *'}}
      - 'spec.schedule: Invalid value: "*/0 * * * *": step of range should be a positive number: */0'
    - - {spec: {schedule: '@every 5'}}
      - 'spec.schedule: Invalid value: "@every 5": failed to parse duration @every 5: time: missing unit in duration "5"'
  stored:
    - [{spec: {jobTemplate: {spec: {podFailurePolicy: {rules: [{action: Ignore, onPodConditions: [{type: A}]}]}}}}}, {spec: {jobTemplate: {spec: {podFailurePolicy: {rules: [{action: Ignore, onPodConditions: [{type: A, status: 'True'}]}]}}}}}]

- path: /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations
  object: {metadata: {name: a}, webhooks: [{name: a.b.c, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {url: 'https://a'}}]}
  create:
    - - {webhooks: [{name: a.b.c, sideEffects: None, admissionReviewVersions: [v1, A, A], clientConfig: {service: {name: a, path: /A//b/}}}]}
      - 'webhooks[0].clientConfig.service.name: Required value'
      - 'webhooks[0].clientConfig.service.path: Invalid value: "/A//b/": segment[0]: a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, ''-'' or ''.'', and must start and end with an alphanumeric character (e.g. ''example.com'', regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*'')'
      - 'webhooks[0].clientConfig.service.path: Invalid value: "/A//b/": segment[1] may not be empty'
      - 'webhooks[0].admissionReviewVersions[1]: Invalid value: "A": a DNS-1035 label must consist of lower case alphanumeric characters or ''-'', start with an alphabetic character, and end with an alphanumeric character (e.g. ''my-name'',  or ''abc-123'', regex used for validation is ''[a-z]([-a-z0-9]*[a-z0-9])?'')'
      - 'webhooks[0].admissionReviewVersions[2]: Invalid value: "A": duplicate version'
    - - {webhooks: [{name: a.b.c, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {service: {namespace: a, path: //}}, rules: [{operations: [CREATE], apiGroups: [''], apiVersions: [v1, ''], resources: [pods/*, pods/log, '*/scale', deployments/scale, '', '*', pods]}, {operations: [CREATE], apiGroups: [''], apiVersions: [v1], resources: ['*/*', pods]}]}]}
      - 'webhooks[0].rules[0].apiVersions[1]: Required value'
      - 'webhooks[0].rules[0].resources[1]: Invalid value: "pods/log": if ''pods/*'' is present, must not specify pods/log'
      - 'webhooks[0].rules[0].resources[3]: Invalid value: "deployments/scale": if ''*/scale'' is present, must not specify deployments/scale'
      - 'webhooks[0].rules[0].resources[4]: Required value'
      - 'webhooks[0].rules[0].resources: Invalid value: ["pods/*","pods/log","*/scale","deployments/scale","","*","pods"]: if ''*'' is present, must not specify other resources without subresources'
      - 'webhooks[0].rules[1].resources: Invalid value: ["*/*","pods"]: if ''*/*'' is present, must not specify other resources'
      - 'webhooks[0].clientConfig.service.namespace: Required value'
      - 'webhooks[0].clientConfig.service.path: Invalid value: "//": segment[0] may not be empty'
    - - {webhooks: [{name: a.b.c, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {url: 'https://a'}, matchConditions: [{name: a, expression: ' namespaceObject == null '}, {name: b, expression: ' variables.a '}]}]}
      - "webhooks[0].matchConditions[1].expression: Invalid value: \"variables.a\": compilation failed: ERROR: <input>:1:1: undeclared reference to 'variables' (in container '')\n | variables.a\n | ^"

- path: /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies
  object: {metadata: {name: a}, spec: {matchConstraints: {resourceRules: [{operations: ['*'], apiGroups: [''], apiVersions: ['*'], resources: ['*']}]}, validations: [{expression: 'true'}]}}
  create:
    - - {spec: {paramKind: {apiVersion: a/b/c, kind: A_}}}
      - 'spec.paramKind.apiVersion: Invalid value: "a/b/c": unexpected GroupVersion string: a/b/c'
      - 'spec.paramKind.kind: Invalid value: "A_": may have mixed case, but should otherwise match: a DNS-1035 label must consist of lower case alphanumeric characters or ''-'', start with an alphabetic character, and end with an alphanumeric character (e.g. ''my-name'',  or ''abc-123'', regex used for validation is ''[a-z]([-a-z0-9]*[a-z0-9])?'')'
    - - {spec: {paramKind: {apiVersion: A/, kind: ConfigMap}}}
      - 'spec.paramKind.apiVersion: Invalid value: "A": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, ''-'' or ''.'', and must start and end with an alphanumeric character (e.g. ''example.com'', regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*'')'
      - 'spec.paramKind.apiVersion: Invalid value: "A/": version must be specified'
    - - {spec: {variables: [{name: a-b, expression: '1'}, {name: namespace, expression: '1'}]}}
      - 'spec.variables[0].name: Invalid value: "a-b": must be a valid CEL identifier'
      - 'spec.variables[1].name: Invalid value: "namespace": must be a valid CEL identifier'
    - - {spec: {matchConditions: [{name: a, expression: variables.a == 1}], variables: [{name: a, expression: '1'}]}}
      - "spec.matchConditions[0].expression: Invalid value: \"variables.a == 1\": compilation failed: ERROR: <input>:1:1: undeclared reference to 'variables' (in container '')\n | variables.a == 1\n | ^"
    - - {spec: {validations: [{expression: 'true', message: ' ', messageExpression: ' ', reason: Unauthorized}, {expression: 'true', message: 'a

          b', messageExpression: authorizer.path('/').check('get').reason()}]}}
      - 'spec.validations[0].messageExpression: Invalid value: " ": must be non-empty if specified'
      - 'spec.validations[0].message: Invalid value: " ": must be non-empty if specified'
      - 'spec.validations[0].reason: Unsupported value: "Unauthorized": supported values: "Forbidden", "Invalid", "RequestEntityTooLarge"'
      - "spec.validations[1].messageExpression: Invalid value: \"authorizer.path('/').check('get').reason()\": compilation failed: ERROR: <input>:1:1: undeclared reference to 'authorizer' (in container '')\n | authorizer.path('/').check('get').reason()\n | ^"
      - 'spec.validations[1].message: Invalid value: "a\nb": must not contain line breaks'
    - - {spec: {auditAnnotations: [{key: a, valueExpression: '''a'''}, {key: a, valueExpression: '''a'''}]}}
      - 'spec.auditAnnotations[1].key: Duplicate value: "a"'
    - - {spec: {matchConstraints: {resourceRules: [{resourceNames: [a/b], operations: ['*'], apiGroups: [''], apiVersions: ['*'], resources: ['*']}]}}}
      - 'spec.matchConstraints.resourceRules[0].resourceNames[0]: Invalid value: "a/b": may not contain ''/'''

- path: /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings
  object: {metadata: {name: a}, spec: {policyName: a, validationActions: [Deny]}}
  create:
    - - {spec: {policyName: A, validationActions: [Deny, Warn, Deny]}}
      - 'spec.policyName: Invalid value: "A": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, ''-'' or ''.'', and must start and end with an alphanumeric character (e.g. ''example.com'', regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*'')'
      - 'spec.validationActions[2]: Duplicate value: "Deny"'
      - 'spec.validationActions: Invalid value: ["Deny","Warn","Deny"]: must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)'
    - - {spec: {validationActions: null, paramRef: {}}}
      - 'spec.paramRef: Required value: one of name or selector must be specified'
      - 'spec.paramRef.parameterNotFoundAction: Required value'
      - 'spec.validationActions: Required value: at least one validation action is required'
    - - {spec: {paramRef: {name: a, selector: {}, parameterNotFoundAction: Foo}}}
      - 'spec.paramRef.name: Forbidden: name and selector are mutually exclusive'
      - 'spec.paramRef.selector: Forbidden: name and selector are mutually exclusive'
      - 'spec.paramRef.parameterNotFoundAction: Unsupported value: "Foo": supported values: "Deny", "Allow"'

- path: /apis/scheduling.k8s.io/v1/priorityclasses
  object: {metadata: {name: a}, value: 1}
  create:
    - - {metadata: {name: system-node-critical}}
      - 'metadata.name: Forbidden: priority class names with ''system-'' prefix are reserved for system use only. error: value of system-node-critical PriorityClass must be 2000001000'
    - - {metadata: {name: system-node-critical}, value: 2000001000, globalDefault: true}
      - 'metadata.name: Forbidden: priority class names with ''system-'' prefix are reserved for system use only. error: globalDefault of system-node-critical PriorityClass must be false'
    - [{metadata: {name: system-node-critical}, value: 2000001000}]

- path: /apis/node.k8s.io/v1/runtimeclasses
  object: {metadata: {name: a}, handler: a}
  create:
    - - {scheduling: {tolerations: [{key: a, operator: Exists, effect: NoExecute, tolerationSeconds: 1}, {key: a, operator: Exists, effect: NoExecute, tolerationSeconds: 2}]}}
      - 'scheduling.tolerations[1]: Duplicate value: {"Key":"a","Operator":"Exists","Value":"","Effect":"NoExecute","TolerationSeconds":2}'

- path: /apis/node.k8s.io/v1/runtimeclasses
  object: {metadata: {name: quick}, handler: runc}
  update:
    - - {handler: Not_one}
      - 'handler: Invalid value: "Not_one": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or ''-'', and must start and end with an alphanumeric character (e.g. ''my-name'',  or ''123-abc'', regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?'')'
      - 'handler: Invalid value: "Not_one": field is immutable'
    - - {scheduling: {nodeSelector: {a b: c}}}
      - 'scheduling.nodeSelector: Invalid value: "a b": name part must consist of alphanumeric characters, ''-'', ''_'' or ''.'', and must start and end with an alphanumeric character (e.g. ''MyName'',  or ''my.name'',  or ''123-abc'', regex used for validation is ''([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]'')'
    - - {handler: other}
      - 'handler: Invalid value: "other": field is immutable'
