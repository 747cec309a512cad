# Of each resource a small object, a change of its spec and a status, for `test_every_kind.py`. Objects
# that are not here are those of tests/k8slite/api/data/refusals*.yaml.
apiservices.apiregistration.k8s.io:
  object:
    metadata: {name: v1.every.example.com}
    spec: {group: every.example.com, version: v1, groupPriorityMinimum: 100, versionPriority: 100}
  spec: {versionPriority: 90}
  status: {conditions: [{type: Odd, status: "True"}]}
certificatesigningrequests.certificates.k8s.io:
  status: {conditions: [{type: Failed, status: "True", reason: Odd}]}
clusterrolebindings.rbac.authorization.k8s.io:
  object:
    metadata: {name: a}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
controllerrevisions.apps:
  object: {metadata: {name: a}, data: {}, revision: 1}
cronjobs.batch:
  spec: {suspend: true}
  status: {lastScheduleTime: "2026-01-01T00:00:00Z"}
csistoragecapacities.storage.k8s.io:
  object: {metadata: {name: a}, storageClassName: a}
customresourcedefinitions.apiextensions.k8s.io:
  spec: {names: {shortNames: [odd]}}
daemonsets.apps:
  spec: {minReadySeconds: 5}
  status: {numberReady: 5}
deployments.apps:
  spec: {minReadySeconds: 5}
  status: {replicas: 5}
deviceclasses.resource.k8s.io:
  object: {metadata: {name: a}, spec: {}}
endpoints:
  object: {metadata: {name: a}, subsets: []}
events:
  object: {metadata: {name: a}, involvedObject: {namespace: default}}
events.events.k8s.io:
  object:
    metadata: {name: b}
    regarding: {namespace: default}
    eventTime: "2026-01-01T00:00:00.000000Z"
    reportingController: a.b/c
    reportingInstance: i
    action: A
    reason: R
    type: Normal
flowschemas.flowcontrol.apiserver.k8s.io:
  spec: {matchingPrecedence: 77}
  status: {conditions: [{type: Dangling, status: "False"}]}
horizontalpodautoscalers.autoscaling:
  spec: {maxReplicas: 9}
  status: {desiredReplicas: 5}
ingresses.networking.k8s.io:
  spec: {ingressClassName: odd}
  status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}
jobs.batch:
  spec: {parallelism: 3}
  status: {active: 5}
mutatingadmissionpolicies.admissionregistration.k8s.io:
  object:
    metadata: {name: a}
    spec:
      matchConstraints:
        resourceRules:
          - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}
      reinvocationPolicy: Never
      failurePolicy: Ignore
      mutations:
        - patchType: ApplyConfiguration
          applyConfiguration: {expression: "Object{}"}
mutatingadmissionpolicybindings.admissionregistration.k8s.io:
  object: {metadata: {name: a}, spec: {policyName: other}}
mutatingwebhookconfigurations.admissionregistration.k8s.io:
  object: {metadata: {name: a}, webhooks: []}
namespaces:
  status: {conditions: [{type: Odd, status: "True"}]}
nodes:
  spec: {unschedulable: true}
  status: {volumesInUse: [odd]}
persistentvolumeclaims:
  spec: {volumeName: odd}
  status: {phase: Lost}
persistentvolumes:
  spec: {mountOptions: [odd]}
  status: {phase: Failed}
poddisruptionbudgets.policy:
  spec: {unhealthyPodEvictionPolicy: AlwaysAllow}
  status: {disruptionsAllowed: 5}
pods:
  spec: {activeDeadlineSeconds: 5}
  status: {phase: Running}
podtemplates:
  object:
    metadata: {name: a}
    template: {spec: {containers: [{name: c, image: i}]}}
prioritylevelconfigurations.flowcontrol.apiserver.k8s.io:
  spec: {limited: {nominalConcurrencyShares: 7}}
  status: {conditions: [{type: Odd, status: "True"}]}
replicasets.apps:
  spec: {minReadySeconds: 5}
  status: {replicas: 5}
replicationcontrollers:
  object:
    metadata: {name: a}
    spec:
      replicas: 0
      selector: {a: b}
      template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}
  spec: {minReadySeconds: 5}
  status: {replicas: 5}
resourceclaims.resource.k8s.io:
  status: {reservedFor: []}
resourceclaimtemplates.resource.k8s.io:
  object: {metadata: {name: a}, spec: {spec: {}}}
resourcequotas:
  spec: {hard: {pods: "7"}}
  status: {used: {pods: "5"}}
serviceaccounts:
  object: {metadata: {name: a}}
servicecidrs.networking.k8s.io:
  object: {metadata: {name: a}, spec: {cidrs: [10.251.0.0/24]}}
  status:
    conditions:
      - {type: Odd, status: "True", reason: R, message: "", lastTransitionTime: "2026-01-01T00:00:00Z"}
services:
  spec: {publishNotReadyAddresses: true}
  status:
    conditions:
      - {type: Odd, status: "True", reason: R, message: "", lastTransitionTime: "2026-01-01T00:00:00Z"}
statefulsets.apps:
  spec: {minReadySeconds: 5}
  status: {replicas: 5}
validatingadmissionpolicies.admissionregistration.k8s.io:
  spec: {failurePolicy: Ignore}
  status: {observedGeneration: 9}
volumeattachments.storage.k8s.io:
  status: {attached: true}
