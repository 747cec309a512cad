# By path: an object, and what some of its columns show. Source: Kubernetes' pkg/printers/internalversion.
/api/v1/pods:
  - [{}, {Ready: 0/0, Status: "", Restarts: "0", IP: <none>, Age: 60s}]
  - [{status: {phase: Failed, reason: Evicted}}, {Status: Evicted}]
  - [{status: {phase: Pending, conditions: [{type: PodScheduled, reason: SchedulingGated}]}}, {Status: SchedulingGated}]
  - [{metadata: {deletionTimestamp: "2026-01-01T00:00:00Z"}, status: {phase: Running, reason: NodeLost}}, {Status: Unknown}]
  - [{metadata: {deletionTimestamp: "2026-01-01T00:00:00Z"}, status: {phase: Succeeded}}, {Status: Succeeded}]
  - - spec: {initContainers: [{name: i}, {name: j}]}
      status: {initContainerStatuses: [{name: i, restartCount: 2, state: {terminated: {exitCode: 1}}, lastState: {terminated: {finishedAt: "2025-12-31T23:59:50Z"}}}]}
    - {Status: "Init:ExitCode:1", Restarts: 2 (10s ago)}
  - [{spec: {initContainers: [{name: i}]}, status: {initContainerStatuses: [{name: i, state: {waiting: {reason: CrashLoopBackOff}}}]}}, {Status: "Init:CrashLoopBackOff"}]
  - [{spec: {initContainers: [{name: i}]}, status: {initContainerStatuses: [{name: i, state: {terminated: {signal: 9, exitCode: 137}}}]}}, {Status: "Init:Signal:9"}]
  - # the first sidecar is down again: those after it are not looked at
    - spec: {containers: [{name: c}], initContainers: [{name: i, restartPolicy: Always}, {name: j, restartPolicy: Always}]}
      status:
        phase: Running
        conditions: [{type: Initialized, status: "True"}]
        initContainerStatuses: [{name: i, restartCount: 1, state: {waiting: {reason: CrashLoopBackOff}}}, {name: j, restartCount: 5, started: true, ready: true, state: {running: {}}}]
        containerStatuses: [{name: c, ready: true, restartCount: 1, state: {running: {}}}]
    - {Ready: 1/3, Restarts: "2", Status: "Init:CrashLoopBackOff"}
  - [{spec: {readinessGates: [{conditionType: a}, {conditionType: b}]}, status: {conditions: [{type: a, status: "True"}]}}, {Readiness Gates: 1/2}]
/api/v1/nodes:
  - [{spec: {unschedulable: true}}, {Status: "Unknown,SchedulingDisabled", Roles: <none>, Internal-IP: <none>, OS-Image: <unknown>}]
  - [{metadata: {labels: {node-role.kubernetes.io/b: "", kubernetes.io/role: a}}, status: {conditions: [{type: Ready, status: Unknown}]}}, {Status: NotReady, Roles: "a,b"}]
/api/v1/services:
  - [{spec: {type: LoadBalancer}}, {Cluster-IP: <none>, External-IP: <pending>, Port(s): <none>}]
  - [{spec: {type: LoadBalancer, externalIPs: [1.1.1.1]}, status: {loadBalancer: {ingress: [{ip: 9.9.9.9}, {hostname: h}, {ip: 2.2.2.2}, {ip: 9.9.9.9}]}}}, {External-IP: "2.2.2.2,9.9.9.9,h,1.1.1.1"}]
/api/v1/endpoints:
  - [{}, {Endpoints: <none>}]
  - [{subsets: [{notReadyAddresses: [{ip: 1.1.1.1}], ports: [{port: 1}]}]}, {Endpoints: ""}]
  - [{subsets: [{addresses: [{ip: 1.1.1.1}, {ip: "fd::1"}], ports: [{port: 1}, {port: 2}]}]}, {Endpoints: "1.1.1.1:1,[fd::1]:1,1.1.1.1:2 + 1 more..."}]
/apis/discovery.k8s.io/v1/endpointslices:
  - [{}, {Ports: <unset>, Endpoints: <unset>}]
  - [{ports: [{name: ""}], endpoints: [{addresses: [a, b]}, {addresses: [c, d]}]}, {Ports: <unset>, Endpoints: "a,b,c + 1 more..."}]
/api/v1/events:
  - [{involvedObject: {kind: Pod}, message: " a ", reportingComponent: c, reportingInstance: i, eventTime: "2025-12-31T23:59:59.000000Z"}, {Object: pod, Message: a, Source: "c, i", Count: 1, Last Seen: 1s}]
  - [{firstTimestamp: "2025-12-31T23:59:00Z", count: 7, series: {count: 3, lastObservedTime: "2025-12-31T23:59:58.000000Z"}}, {Count: 3, Last Seen: 2s, First Seen: 60s}]
/api/v1/persistentvolumeclaims:
  - [{metadata: {deletionTimestamp: "2026-01-01T00:00:00Z", annotations: {volume.beta.kubernetes.io/storage-class: old}}, spec: {volumeName: v, storageClassName: new}, status: {phase: Bound}}, {Status: Terminating, Capacity: "0", StorageClass: old, VolumeMode: <unset>}]
  - [{status: {phase: Pending, capacity: {storage: 1Gi}}}, {Capacity: "", Access Modes: ""}]
/api/v1/persistentvolumes:
  - [{spec: {accessModes: [ReadWriteMany, ReadWriteOnce, ReadWriteOnce]}}, {Capacity: "0", Access Modes: "RWO,RWX", Claim: ""}]
/api/v1/resourcequotas:
  - [{spec: {hard: {pods: 1}}}, {Request: "", Limit: ""}]
  - [{status: {hard: {pods: "1", limits.cpu: "2"}, used: {pods: "0"}}}, {Request: "pods: 0/1", Limit: "limits.cpu: 0/2"}]
/apis/apps/v1/controllerrevisions:
  - [{revision: 3, metadata: {ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: d, controller: true}]}}, {Controller: daemonset.apps/d, Revision: 3}]
/apis/batch/v1/jobs:
  - [{spec: {parallelism: 3}, status: {succeeded: 1}}, {Status: Running, Completions: 1/1 of 3, Duration: ""}]
  - [{metadata: {deletionTimestamp: "2026-01-01T00:00:00Z"}, spec: {completions: 2}, status: {conditions: [{type: Suspended, status: "True"}]}}, {Status: Terminating, Completions: 0/2}]
  - [{status: {startTime: "2025-12-31T23:00:00Z", completionTime: "2025-12-31T23:01:30Z", conditions: [{type: Suspended, status: "False"}, {type: FailureTarget, status: "True"}]}}, {Status: FailureTarget, Duration: 90s}]
/apis/batch/v1/cronjobs:
  - [{spec: {suspend: true}}, {Suspend: "True", Timezone: <none>, Last Schedule: <none>, Active: 0}]
/apis/autoscaling/v2/horizontalpodautoscalers:
  - - spec:
        metrics:
          - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}
          - {type: Pods, pods: {metric: {name: a}, target: {type: AverageValue, averageValue: "5"}}}
          - {type: External, external: {metric: {name: b}, target: {type: Value, value: "5"}}}
      status: {currentMetrics: [{type: Resource, resource: {name: cpu, current: {averageUtilization: 7}}}]}
    - {Targets: "cpu: 7%/50%, <unknown>/5 + 1 more...", MinPods: <unset>}
/apis/networking.k8s.io/v1/ingresses:
  - [{}, {Class: <none>, Hosts: "*", Address: "", Ports: "80"}]
  - [{spec: {tls: [{}], rules: [{host: a}, {}, {host: b}, {host: c}, {}]}, status: {loadBalancer: {ingress: [{ip: 2.2.2.2}, {ip: 1.1.1.1}]}}}, {Hosts: "a,b,c + 2 more...", Address: "1.1.1.1,2.2.2.2", Ports: "80, 443"}]
/apis/storage.k8s.io/v1/storageclasses:
  - [{metadata: {annotations: {storageclass.beta.kubernetes.io/is-default-class: "true"}}}, {Name: a (default), ReclaimPolicy: Delete, VolumeBindingMode: Immediate, AllowVolumeExpansion: false}]
/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings:
  - [{spec: {paramRef: {name: p}}}, {ParamRef: "*/p"}]
  - [{spec: {paramRef: {selector: {matchLabels: {a: b}, matchExpressions: [{key: c, operator: In, values: [d, e]}]}}}}, {ParamRef: "&LabelSelector{MatchLabels:map[string]string{a: b,},MatchExpressions:[]LabelSelectorRequirement{LabelSelectorRequirement{Key:c,Operator:In,Values:[d e],},},}"}]
/apis/certificates.k8s.io/v1/certificatesigningrequests:
  - [{spec: {expirationSeconds: 3600}, status: {certificate: YQ==, conditions: [{type: Approved}, {type: Failed}]}}, {Condition: "Approved,Failed,Issued", RequestedDuration: 60m}]
/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations:
  - [{spec: {type: Exempt, exempt: {nominalConcurrencyShares: 0}}}, {NominalConcurrencyShares: <none>, Queues: <none>}]
/apis/resource.k8s.io/v1/resourceclaims:
  - [{}, {State: pending}]
  - [{metadata: {deletionTimestamp: "2026-01-01T00:00:00Z"}}, {State: deleted}]
  - [{status: {allocation: {devices: {}}, reservedFor: [{name: p}]}}, {State: "allocated,reserved"}]
