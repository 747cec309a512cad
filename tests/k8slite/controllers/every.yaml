apiVersion: v1
kind: ConfigMap
metadata: {name: every}
data: {a: b}
binaryData: {x: AAEC}
---
apiVersion: v1
kind: Endpoints
metadata: {name: every}
subsets: [{addresses: [{ip: 10.1.1.1}], ports: [{port: 80}]}]
---
apiVersion: v1
kind: LimitRange
metadata: {name: every}
spec: {limits: [{type: Container, max: {cpu: 4}, min: {cpu: 10m}, default: {cpu: 1}, defaultRequest: {cpu: 100m}}]}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: every}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /tmp/x}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: In, values: [b]}]}]}}, storageClassName: none, claimRef: {namespace: odd, name: none, uid: u, resourceVersion: '5'}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: every}
spec: {resources: {requests: {storage: 1Gi}}, accessModes: [ReadWriteOnce], storageClassName: none}
status: {phase: Pending, capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], allocatedResources: {storage: 2Gi}, allocatedResourceStatuses: {storage: NodeResizePending}, conditions: [{type: Resizing, status: "True"}]}
---
apiVersion: v1
kind: Pod
metadata: {name: every, labels: {pod: b}}
spec:
  initContainers: [{name: i, image: x, restartPolicy: Always, startupProbe: {exec: {command: [a]}}}]
  containers:
  - name: c
    image: x
    command: [a]
    args: [b, $(A)]
    workingDir: /w
    ports: [{containerPort: 80, name: p, hostPort: 81}]
    envFrom: [{prefix: p, configMapRef: {name: every, optional: true}}, {secretRef: {name: every}}]
    env:
    - {name: A, valueFrom: {configMapKeyRef: {name: every, key: a}}}
    - {name: B, valueFrom: {secretKeyRef: {name: every, key: a, optional: true}}}
    - {name: C, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: D, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m}}}
    livenessProbe: {httpGet: {port: p, path: /, httpHeaders: [{name: a, value: b}]}, periodSeconds: 5}
    readinessProbe: {tcpSocket: {port: 80}}
    startupProbe: {grpc: {port: 80, service: s}}
    lifecycle: {postStart: {exec: {command: [a]}}, preStop: {sleep: {seconds: 1}}}
    resources: {limits: {memory: 10Mi, cpu: 10m}, requests: {cpu: 5m}}
    resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}]
    securityContext: {runAsUser: 1, capabilities: {add: [X], drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}
    volumeMounts: [{name: cm, mountPath: /cm, subPath: a, readOnly: true}, {name: e, mountPath: /e}]
  volumes:
  - {name: cm, configMap: {name: every, items: [{key: a, path: b, mode: 0400}], defaultMode: 0644}}
  - {name: s, secret: {secretName: every, optional: true, items: [{key: a, path: b}]}}
  - {name: d, downwardAPI: {items: [{path: a, fieldRef: {fieldPath: metadata.labels}}]}}
  - name: p
    projected:
      sources:
      - {configMap: {name: every, items: [{key: a, path: b}]}}
      - {secret: {name: every}}
      - {downwardAPI: {items: [{path: c, resourceFieldRef: {containerName: c, resource: limits.cpu}}]}}
      - {serviceAccountToken: {path: t, audience: a, expirationSeconds: 700}}
  - {name: e, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
  - {name: h, hostPath: {path: /tmp, type: Directory}}
  - {name: c, persistentVolumeClaim: {claimName: every, readOnly: true}}
  - {name: g, ephemeral: {volumeClaimTemplate: {metadata: {labels: {a: b}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}
  - {name: i, csi: {driver: x.example.com, volumeAttributes: {a: b}, nodePublishSecretRef: {name: every}}}
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: NotIn, values: [b]}], matchFields: [{key: metadata.name, operator: NotIn, values: [b]}]}]}
      preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchExpressions: [{key: a, operator: Exists}]}}]
    podAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: a, labelSelector: {matchLabels: {a: b}}, namespaceSelector: {matchLabels: {a: b}}, matchLabelKeys: [a]}}]}
    podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: a, labelSelector: {matchExpressions: [{key: a, operator: In, values: [c]}]}, namespaces: [a]}]}
  tolerations: [{key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 5}]
  topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {a: b}}, matchLabelKeys: [a]}]
  securityContext: {fsGroup: 1, supplementalGroups: [1], sysctls: [{name: kernel.shm_rmid_forced, value: "1"}]}
  hostAliases: [{ip: 10.1.1.1, hostnames: [a]}]
  dnsConfig: {nameservers: [10.1.1.1], searches: [a], options: [{name: ndots, value: "2"}]}
  readinessGates: [{conditionType: example.com/a}]
  schedulingGates: [{name: example.com/g}]
  resourceClaims: [{name: r, resourceClaimName: every}]
  nodeSelector: {kubernetes.io/os: linux}
  imagePullSecrets: [{name: every}]
  activeDeadlineSeconds: 60
  hostname: h
  subdomain: s
status: {phase: Pending, conditions: [{type: Ready, status: "False"}, {type: PodScheduled, status: "False", reason: SchedulingGated}], podIPs: [{ip: 10.1.1.1}], podIP: 10.1.1.1, containerStatuses: [{name: c, image: x, imageID: "", ready: false, restartCount: 1, state: {waiting: {reason: R}}, lastState: {terminated: {exitCode: 1}}}], resourceClaimStatuses: [{name: r, resourceClaimName: every}], nominatedNodeName: none, startTime: "2020-01-01T00:00:00Z"}
---
apiVersion: v1
kind: PodTemplate
metadata: {name: every}
template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: x}]}}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: every}
spec: {replicas: 0, selector: {a: b}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: x}]}}}
status: {replicas: 1, conditions: [{type: ReplicaFailure, status: "True"}]}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: every}
spec: {hard: {pods: 10000}, scopes: [NotTerminating]}
status: {hard: {pods: 10000}, used: {pods: 1}}
---
apiVersion: v1
kind: Secret
metadata: {name: every}
stringData: {a: b}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: every}
secrets: [{name: every}]
imagePullSecrets: [{name: every}]
---
apiVersion: v1
kind: Service
metadata: {name: every}
spec: {type: LoadBalancer, ports: [{port: 80, name: http}, {port: 81, name: b}], selector: {a: b}, externalTrafficPolicy: Local, externalIPs: [192.0.2.9], loadBalancerSourceRanges: [10.0.0.0/8], sessionAffinity: ClientIP, sessionAffinityConfig: {clientIP: {timeoutSeconds: 5}}}
status: {loadBalancer: {ingress: [{ip: 192.0.2.1, ipMode: VIP, ports: [{port: 80, protocol: TCP}]}, {hostname: a.example.com}]}, conditions: [{type: a, status: "True", reason: R, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: every}
spec: {matchConstraints: {resourceRules: [{apiGroups: [x.example.com], apiVersions: [v1], operations: [CREATE], resources: [xs]}]}, validations: [{expression: "true"}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: every}
spec: {policyName: every, validationActions: [Deny]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: every}
webhooks: [{name: a.b.example.com, admissionReviewVersions: [v1], sideEffects: None, clientConfig: {url: "https://x.example.com"}, rules: [{apiGroups: [x.example.com], apiVersions: [v1], operations: [CREATE], resources: [xs]}]}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: every}
webhooks: [{name: a.b.example.com, admissionReviewVersions: [v1], sideEffects: None, clientConfig: {url: "https://x.example.com"}, rules: [{apiGroups: [x.example.com], apiVersions: [v1], operations: [CREATE], resources: [xs]}]}]
---
apiVersion: apps/v1
kind: ControllerRevision
metadata: {name: every}
data: {a: b}
revision: 1
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: every}
spec: {updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 1}}, selector: {matchLabels: {d: b}}, template: {metadata: {labels: {d: b}}, spec: {containers: [{name: c, image: x}]}}}
status: {currentNumberScheduled: 1, desiredNumberScheduled: 1, numberMisscheduled: 0, numberReady: 0, collisionCount: 1}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: every}
spec: {replicas: 1, revisionHistoryLimit: 2, progressDeadlineSeconds: 60, strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 1}}, selector: {matchLabels: {e: b}}, template: {metadata: {labels: {e: b}}, spec: {containers: [{name: c, image: x}]}}}
status: {observedGeneration: 1, replicas: 1, updatedReplicas: 1, collisionCount: 1, conditions: [{type: Progressing, status: "True", reason: R, lastUpdateTime: "2020-01-01T00:00:00Z", lastTransitionTime: "2020-01-01T00:00:00Z"}]}
---
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: every}
spec: {replicas: 1, selector: {matchLabels: {f: b}}, template: {metadata: {labels: {f: b}}, spec: {containers: [{name: c, image: x}]}}}
status: {replicas: 1, conditions: [{type: ReplicaFailure, status: "True", lastTransitionTime: "2020-01-01T00:00:00Z"}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: every}
spec: {replicas: 1, serviceName: x, updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}, persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}, ordinals: {start: 1}, selector: {matchLabels: {g: b}}, template: {metadata: {labels: {g: b}}, spec: {containers: [{name: c, image: x}]}}, volumeClaimTemplates: [{metadata: {name: v}, spec: {storageClassName: none, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]}
status: {replicas: 1, currentReplicas: 1, currentRevision: a, updateRevision: b, collisionCount: 1, observedGeneration: 1}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: every}
spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: every}, metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}, {type: Pods, pods: {metric: {name: x, selector: {matchLabels: {a: b}}}, target: {type: AverageValue, averageValue: 5}}}, {type: Object, object: {metric: {name: x}, describedObject: {apiVersion: v1, kind: Pod, name: x}, target: {type: Value, value: 5}}}, {type: External, external: {metric: {name: x}, target: {type: Value, value: 5}}}, {type: ContainerResource, containerResource: {container: c, name: cpu, target: {type: AverageValue, averageValue: 5}}}], behavior: {scaleDown: {policies: [{type: Pods, value: 1, periodSeconds: 15}]}}}
status: {desiredReplicas: 1, currentReplicas: 1, lastScaleTime: "2020-01-01T00:00:00Z", currentMetrics: [{type: Resource, resource: {name: cpu, current: {averageUtilization: 1, averageValue: 1}}}], conditions: [{type: AbleToScale, status: "True", lastTransitionTime: "2020-01-01T00:00:00Z"}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: every}
spec: {schedule: "0 0 1 1 *", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: x}]}}}}}
status: {active: [{apiVersion: batch/v1, kind: Job, name: x, namespace: odd, uid: u}], lastScheduleTime: "2020-01-01T00:00:00Z", lastSuccessfulTime: "2020-01-01T00:00:00Z"}
---
apiVersion: batch/v1
kind: Job
metadata: {name: every}
spec: {completions: 2, completionMode: Indexed, backoffLimitPerIndex: 1, maxFailedIndexes: 1, ttlSecondsAfterFinished: 5, successPolicy: {rules: [{succeededIndexes: "1", succeededCount: 1}]}, podFailurePolicy: {rules: [{action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}, {action: FailIndex, onExitCodes: {containerName: c, operator: In, values: [3]}}]}, template: {spec: {restartPolicy: Never, containers: [{name: c, image: x}]}}}
status: {active: 1, failed: 1, startTime: "2020-01-01T00:00:00Z", uncountedTerminatedPods: {succeeded: [a], failed: [b]}, failedIndexes: "0"}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: every}
spec: {holderIdentity: me, leaseDurationSeconds: 10}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: every}
addressType: IPv4
endpoints: [{addresses: [10.1.1.1], conditions: {ready: true}, targetRef: {kind: Pod, name: x}, nodeName: nn, zone: z}]
ports: [{port: 80, name: a}]
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata: {name: every}
spec: {priorityLevelConfiguration: {name: global-default}, rules: [{subjects: [{kind: User, user: {name: x}}], resourceRules: [{apiGroups: ["*"], resources: ["*"], verbs: ["*"], clusterScope: true}]}]}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata: {name: every}
spec: {type: Limited, limited: {nominalConcurrencyShares: 1, limitResponse: {type: Reject}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: every}
spec: {defaultBackend: {service: {name: every, port: {number: 80}}}, rules: [{host: x.example.com, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: every, port: {name: http}}}}, {path: /r, pathType: Prefix, backend: {resource: {apiGroup: x.example.com, kind: X, name: x}}}]}}]}
status: {loadBalancer: {ingress: [{ip: 192.0.2.1, ports: [{port: 80, protocol: TCP}]}]}}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: every}
spec: {controller: example.com/x, parameters: {kind: X, name: x, scope: Cluster}}
---
apiVersion: networking.k8s.io/v1
kind: IPAddress
metadata: {name: 192.0.2.5}
spec: {parentRef: {resource: services, namespace: default, name: x}}
---
apiVersion: networking.k8s.io/v1
kind: ServiceCIDR
metadata: {name: every}
spec: {cidrs: [10.97.0.0/16]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: every}
spec: {podSelector: {}, policyTypes: [Ingress, Egress], ingress: [{from: [{podSelector: {}}, {ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}], ports: [{port: 80}]}], egress: [{to: [{namespaceSelector: {}}]}]}
---
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata: {name: every}
handler: x
overhead: {podFixed: {cpu: 10m}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: every}
spec: {minAvailable: 1, selector: {matchLabels: {a: b}}}
status: {currentHealthy: 1, desiredHealthy: 1, disruptionsAllowed: 0, expectedPods: 1, disruptedPods: {x: "2020-01-01T00:00:00Z"}, conditions: [{type: DisruptionAllowed, status: "True", reason: R, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: every}
rules: [{apiGroups: [""], resources: [pods], verbs: [get], resourceNames: [x]}, {nonResourceURLs: [/x], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: every}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: every}
subjects: [{kind: User, name: nobody, apiGroup: rbac.authorization.k8s.io}, {kind: ServiceAccount, name: x, namespace: yy}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: every}
rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: every}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: every}
subjects: [{kind: Group, name: g, apiGroup: rbac.authorization.k8s.io}]
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: every}
spec: {selectors: [{cel: {expression: "device.driver == 'x.example.com'"}}]}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: every}
spec: {devices: {requests: [{name: r, exactly: {deviceClassName: every}}]}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: every}
spec: {spec: {devices: {requests: [{name: r, exactly: {deviceClassName: every}}]}}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: every}
spec: {driver: x.example.com, pool: {name: p, generation: 1, resourceSliceCount: 1}, allNodes: true, devices: [{name: d, attributes: {model: {string: a}}}]}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: every}
value: 5
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: every}
spec: {attachRequired: false}
---
apiVersion: storage.k8s.io/v1
kind: CSINode
metadata: {name: every}
spec: {drivers: [{name: x.example.com, nodeID: nn, topologyKeys: [a], allocatable: {count: 3}}]}
---
apiVersion: storage.k8s.io/v1
kind: CSIStorageCapacity
metadata: {name: every}
storageClassName: every
capacity: 1Gi
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: every, annotations: {storageclass.kubernetes.io/is-default-class: "false"}}
provisioner: x.example.com
parameters: {a: b}
allowedTopologies: [{matchLabelExpressions: [{key: zone, values: [a]}]}]
---
apiVersion: storage.k8s.io/v1
kind: VolumeAttachment
metadata: {name: every}
spec: {attacher: x.example.com, nodeName: nn, source: {persistentVolumeName: every}}
status: {attached: true, attachmentMetadata: {a: b}, attachError: {time: "2020-01-01T00:00:00Z", message: m}}
---
apiVersion: storage.k8s.io/v1
kind: VolumeAttributesClass
metadata: {name: every}
driverName: x.example.com
parameters: {a: b}
---
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
metadata: {name: every}
spec: {request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlIYU1JR0JBZ0VBTUI4eERqQU1CZ05WQkFNTUJXTmhjbTlzTVEwd0N3WURWUVFLREFSa1pYWnpNRmt3RXdZSApLb1pJemowQ0FRWUlLb1pJemowREFRY0RRZ0FFSGpEY3MrNVRRMDhjbWNlVXR6UVljV0FTR29Ea1BhaHRRUXVxCjA0KzZqcU9NdDZvbzFKZWZKM0xscTlja0Q4ZHdXV1hPVVVuYnRmOXdxdythUkl3NURLQUFNQW9HQ0NxR1NNNDkKQkFNQ0EwZ0FNRVVDSVFDZ3prR01EZGN3bHNsRE40RlJQM1FIeTdjd1kxMm1WcDhtNWNjbmsxbGkyZ0lnWlFLagprMUhuTFVEb0JHT24ySlhWS0VxZndXUEljcjg4a0FYU2J6RW1ZNnc9Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=, signerName: example.com/x, usages: [client auth], expirationSeconds: 600}
status: {conditions: [{type: Failed, status: "True", reason: R, lastUpdateTime: "2020-01-01T00:00:00Z"}]}
---
apiVersion: v1
kind: Event
metadata: {name: every}
involvedObject: {kind: Pod, name: x, namespace: odd}
reason: R
---
apiVersion: v1
kind: Node
metadata: {name: every}
spec: {podCIDR: 10.9.0.0/24, podCIDRs: [10.9.0.0/24], providerID: x, taints: [{key: a, effect: NoSchedule}]}
status: {capacity: {cpu: 1}, conditions: [{type: Ready, status: "True", lastTransitionTime: "2020-01-01T00:00:00Z", lastHeartbeatTime: "2020-01-01T00:00:00Z"}], addresses: [{type: InternalIP, address: 10.8.0.1}], nodeInfo: {kubeletVersion: v1}, images: [{names: [a], sizeBytes: 1}], volumesInUse: [a], volumesAttached: [{name: a, devicePath: ""}]}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.every.example.com}
spec: {group: every.example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1, service: {namespace: odd, name: every, port: 443}, insecureSkipTLSVerify: true}
