# Objects from which controllers derive others. The recorder adds a label, an annotation and a finalizer to every `metadata`.
- kind: Deployment
  metadata: {name: web}
  spec:
    minReadySeconds: 1
    selector: {matchLabels: {app: web}, matchExpressions: [{key: absent, operator: DoesNotExist}]}
    template:
      metadata: {labels: {app: web}}
      spec: &pod
        containers: [{name: app, image: v1, ports: [{name: http, containerPort: 80}]}]
- kind: ReplicationController
  metadata: {name: legacy}
  spec:
    template: {metadata: {labels: {app: legacy}}, spec: *pod}
- kind: DaemonSet
  metadata: {name: agent}
  spec:
    selector: {matchLabels: {app: agent}}
    template:
      metadata: {labels: {app: agent}}
      spec:
        <<: *pod
        hostNetwork: true
        tolerations: [{key: own, operator: Exists}]
        affinity:
          nodeAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              nodeSelectorTerms:
              - matchFields: [{key: metadata.name, operator: NotIn, values: [node-2]}]
                matchExpressions: [{key: absent, operator: DoesNotExist}]
- kind: StatefulSet
  metadata: {name: db}
  spec:
    serviceName: db
    ordinals: {start: 2}
    persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
    selector: {matchLabels: {app: db}}
    template:
      metadata: {labels: {app: db}}
      spec: {<<: *pod, volumes: [{name: tmp, emptyDir: {}}, {name: data, emptyDir: {}}]}
    volumeClaimTemplates:
    - metadata: {name: data, labels: {app: overridden}}
      spec: &claim {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
- kind: ResourceClaimTemplate
  metadata: {name: gpu}
  spec:
    metadata: &no-finalizers {finalizers: null}
    spec: {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu}}]}}
- kind: Pod
  metadata: {name: bare}
  spec:
    <<: *pod
    resourceClaims: [{name: gpu, resourceClaimTemplateName: gpu}]
    volumes: [{name: scratch, ephemeral: {volumeClaimTemplate: {metadata: *no-finalizers, spec: *claim}}}]
- kind: Job
  metadata: {name: indexed}
  spec:
    completionMode: Indexed
    completions: 2
    parallelism: 2
    backoffLimitPerIndex: 1
    template: &task
      metadata: {}
      spec: {<<: *pod, restartPolicy: Never, initContainers: [{name: init, image: v1}]}
- kind: CronJob
  metadata: {name: minutely}
  spec:
    schedule: "* * * * *"
    concurrencyPolicy: Forbid
    jobTemplate: {metadata: {}, spec: {template: *task}}
- kind: Service
  metadata: {name: web}
  spec:
    selector: {app: web}
    ports: [{name: http, port: 8080, targetPort: http, appProtocol: http}]
- kind: Service
  metadata: {name: db}
  spec: {clusterIP: None, selector: {app: db}, publishNotReadyAddresses: true}
- kind: Service
  metadata: {name: external}
  spec: {ports: [{port: 53, protocol: UDP}]}
- kind: Endpoints
  metadata: {name: external}
  subsets: [{addresses: [{ip: 192.0.2.1, hostname: first}], ports: [{port: 53, protocol: UDP}]}]
