# A small valid object of each kind.
apiVersion: v1
kind: Pod
metadata: {name: field-p}
spec:
  containers:
  - {name: c, image: 'busybox:1.36'}
  automountServiceAccountToken: false
  serviceAccountName: default
---
apiVersion: v1
kind: Service
metadata: {name: field-s}
spec:
  type: LoadBalancer
  selector: {app: a}
  ports:
  - {port: 80}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: field-c}
data: {k: v}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: field-sa}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: field-rc}
spec:
  template:
    metadata:
      labels: {app: a}
    spec:
      containers:
      - {name: c, image: 'busybox:1.36'}
---
apiVersion: v1
kind: Event
metadata: {name: field-ev, namespace: default}
involvedObject: {kind: Pod, name: p, namespace: default}
reason: r
message: m
type: Normal
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: field-q}
spec:
  hard: {configmaps: '100'}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: field-d}
spec:
  selector:
    matchLabels: {app: a}
  template:
    metadata:
      labels: {app: a}
    spec:
      containers:
      - {name: c, image: 'busybox:1.36'}
---
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: field-r}
spec:
  selector:
    matchLabels: {app: a}
  template:
    metadata:
      labels: {app: a}
    spec:
      containers:
      - {name: c, image: 'busybox:1.36'}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: field-ds}
spec:
  selector:
    matchLabels: {app: a}
  template:
    metadata:
      labels: {app: a}
    spec:
      containers:
      - {name: c, image: 'busybox:1.36'}
---
apiVersion: batch/v1
kind: Job
metadata: {name: field-j}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
      - {name: c, image: 'busybox:1.36'}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: field-cj}
spec:
  schedule: '*/5 * * * *'
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
          - {name: c, image: 'busybox:1.36'}
---
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: {name: field-h1}
spec:
  maxReplicas: 3
  targetCPUUtilizationPercentage: 50
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: d}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: field-np}
spec:
  podSelector: {}
  ingress:
  - ports:
    - {port: 80}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: field-rec-ic}
spec: {controller: x.y/z}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: field-r}
rules:
- apiGroups: ['']
  resources: [pods]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: field-rb}
roleRef: {kind: Role, name: r, apiGroup: rbac.authorization.k8s.io}
subjects:
- {kind: User, name: alice}
- {kind: ServiceAccount, name: sa, namespace: default}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: field-rec.csi}
spec: {}
---
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata: {name: field-rec-rc}
handler: h
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: field-es}
addressType: IPv4
endpoints:
- addresses: [10.0.0.1]
ports:
- {port: 80}
---
apiVersion: v1
kind: Node
metadata: {name: field-rec-node}
spec: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: foos.rec.io}
spec:
  group: rec.io
  scope: Namespaced
  names: {plural: foos, kind: Foo}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              n: {type: integer, default: 5, maximum: 10}
              s:
                type: string
                enum: [a, b]
    subresources:
      status: {}
    additionalPrinterColumns:
    - {name: N, type: integer, jsonPath: .spec.n}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: field-rec-vap}
spec:
  matchConstraints:
    resourceRules:
    - apiGroups: [nothing.io]
      apiVersions: [v1]
      resources: [nothing]
      operations: [CREATE]
  validations:
  - {expression: object.spec.n < 5}
---
apiVersion: v1
kind: Secret
metadata: {name: field-c}
stringData: {k: v}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: field-c}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
---
apiVersion: v1
kind: Endpoints
metadata: {name: field-e}
subsets:
- addresses:
  - {ip: 10.0.0.1}
  ports:
  - {port: 80}
---
apiVersion: v1
kind: LimitRange
metadata: {name: field-lr0}
spec:
  limits:
  - type: PersistentVolumeClaim
    max: {storage: 10Gi}
---
apiVersion: v1
kind: PodTemplate
metadata: {name: field-t}
template:
  metadata:
    labels: {app: a}
  spec:
    containers:
    - {name: c, image: 'busybox:1.36'}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: field-ss}
spec:
  selector:
    matchLabels: {app: a}
  serviceName: s
  template:
    metadata:
      labels: {app: a}
    spec:
      containers:
      - {name: c, image: 'busybox:1.36'}
  volumeClaimTemplates:
  - metadata: {name: v}
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 1Gi}
---
apiVersion: apps/v1
kind: ControllerRevision
metadata: {name: field-cr}
revision: 1
data: {a: 1}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: field-pdb}
spec:
  minAvailable: 50%
  selector:
    matchLabels: {app: a}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: field-i}
spec:
  rules:
  - host: a.b
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service:
            name: s
            port: {number: 80}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: field-rec-sc}
provisioner: x
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: field-rec-pc}
value: 10
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: field-l}
spec: {holderIdentity: me, leaseDurationSeconds: 15}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: field-rec-pv}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  hostPath: {path: /x}
---
apiVersion: v1
kind: Namespace
metadata: {name: field-rec-ns2}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: field-rec-vwc}
webhooks:
- name: a.b.c
  sideEffects: None
  admissionReviewVersions: [v1]
  failurePolicy: Ignore
  clientConfig:
    service: {namespace: x, name: y}
  rules:
  - apiGroups: [nothing.io]
    apiVersions: [v1]
    resources: [nothing]
    operations: [CREATE]
---
apiVersion: events.k8s.io/v1
kind: Event
metadata: {name: field-x}
eventTime: '2020-01-01T00:00:00.000000Z'
action: a
reason: r
type: Normal
reportingController: example.org/c
reportingInstance: i
regarding: {kind: Pod, name: p, namespace: default}
---
apiVersion: storage.k8s.io/v1
kind: CSINode
metadata: {name: field-x}
spec:
  drivers:
  - {name: example.org, nodeID: id}
---
apiVersion: storage.k8s.io/v1
kind: CSIStorageCapacity
metadata: {name: field-x}
storageClassName: s
---
apiVersion: storage.k8s.io/v1
kind: VolumeAttachment
metadata: {name: field-x}
spec:
  attacher: example.org
  nodeName: node
  source: {persistentVolumeName: v}
---
apiVersion: storage.k8s.io/v1
kind: VolumeAttributesClass
metadata: {name: field-x}
driverName: example.org
parameters: {k: v}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: field-x}
spec: {}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: field-x}
spec:
  devices:
    requests:
    - name: a
      exactly: {deviceClassName: c}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: field-x}
spec:
  spec: {}
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: field-x}
spec:
  driver: example.org
  nodeName: node
  pool: {name: p, generation: 1, resourceSliceCount: 1}
---
apiVersion: networking.k8s.io/v1
kind: ServiceCIDR
metadata: {name: field-x}
spec:
  cidrs: [192.0.2.0/24]
---
apiVersion: networking.k8s.io/v1
kind: IPAddress
metadata: {name: 192.0.2.1}
spec:
  parentRef: {group: example.org, resource: things, name: t}
---
apiVersion: authorization.k8s.io/v1
kind: SubjectAccessReview
metadata: {name: ''}
spec:
  user: u
  resourceAttributes: {verb: get, resource: pods}
---
apiVersion: authentication.k8s.io/v1
kind: TokenReview
metadata: {name: field-x}
spec: {token: t}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: field-x}
spec:
  policyName: p
  validationActions: [Deny]
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata: {name: field-x}
spec:
  type: Limited
  limited:
    limitResponse:
      type: Queue
      queuing: {}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.other.example.org}
spec: {group: other.example.org, version: v1, groupPriorityMinimum: 100, versionPriority: 10}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: field-x}
spec:
  maxReplicas: 3
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: d}
---
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
metadata: {name: field-x}
spec:
  signerName: example.org/a
  usages: [client auth]
  request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTE1EOENBUUF3RERFS01BZ0dBMVVFQXd3QllUQXFNQVVHQXl0bGNBTWhBTW5LTi9Ibmg4N0I0OWw0d2hrSwpKU3pFOE9CNUJkYkR6WU55RDF4b0JMQktvQUF3QlFZREsyVndBMEVBVkZiSytvb0J2UUFvUjRnUUppeUErSGVyClRyNlZKUlh5VUFRczlFbFk1WGRSWUxMNEVXUngyKzZKTk5CUjVzelhYeEJMWEpQZTFiekllV0w5Ykgwd0FBPT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: field-x}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: field-x}
roleRef: {kind: ClusterRole, name: r}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata: {name: field-x}
spec:
  priorityLevelConfiguration: {name: exempt}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: field-x}
webhooks:
- name: a.example.org
  sideEffects: None
  admissionReviewVersions: [v1]
  clientConfig: {url: 'https://localhost/'}
