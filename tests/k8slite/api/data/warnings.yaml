# What Kubernetes warns of: for each kind an object that it says nothing about, and merge patches of
# it with the warnings that they bring, by Kubernetes' source. `was` patches what the object was
# before an update.
- resource: pods
  object:
    metadata: {name: p}
    spec: {containers: [{name: c, image: i}]}
  rows:
    - [{}, []]
    - [{metadata: {name: a.b}}, ["metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is recommended: [must not contain dots]"]]
    - [{spec: {nodeSelector: {beta.kubernetes.io/os: linux}}}, ['spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use "kubernetes.io/os" instead']]
    - [{spec: {nodeSelector: {kubernetes.io/os: linux}}}, []]
    - - {spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: failure-domain.beta.kubernetes.io/zone, operator: Exists}]}]}}}}}
      - ['spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].key: failure-domain.beta.kubernetes.io/zone is deprecated since v1.17; use "topology.kubernetes.io/zone" instead']
    - - {spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]}}
      - ["spec.topologySpreadConstraints[0].labelSelector: a null labelSelector results in matching no pod"]
    - - {spec: {affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}}}}
      - ["spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].labelSelector: a null labelSelector results in matching no pod"]
    - - {spec: {affinity: {podAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: zone}}]}}}}
      - ["spec.affinity.podAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].podAffinityTerm.labelSelector: a null labelSelector results in matching no pod"]
    - [{metadata: {annotations: {scheduler.alpha.kubernetes.io/critical-pod: ""}}}, ['metadata.annotations[scheduler.alpha.kubernetes.io/critical-pod]: non-functional in v1.16+; use the "priorityClassName" field instead']]
    - [{metadata: {annotations: {seccomp.security.alpha.kubernetes.io/pod: x}}}, ['metadata.annotations[seccomp.security.alpha.kubernetes.io/pod]: non-functional in v1.27+; use the "seccompProfile" field instead']]
    - [{metadata: {annotations: {seccomp.security.alpha.kubernetes.io/pod: x}}, spec: {securityContext: {seccompProfile: {type: RuntimeDefault}}}}, []]
    - [{spec: {volumes: [{name: v, gitRepo: {repository: r}}]}}, ["spec.volumes[0].gitRepo: deprecated in v1.11, and disabled by default in v1.33+"]]
    - [{spec: {volumes: [{name: v, storageos: {volumeName: r}}]}}, ["spec.volumes[0].storageOS: deprecated in v1.22, non-functional in v1.25+"]]
    - [{spec: {volumes: [{name: v, rbd: {image: r}}]}}, ["spec.volumes[0].rbd: deprecated in v1.28, non-functional in v1.31+"]]
    - [{spec: {volumes: [{name: v, configMap: {name: m, items: [{key: a, path: x}, {key: b, path: x/y}]}}]}}, ['volume "v" (ConfigMap "m"): overlapping paths: "x/y" with "x"']]
    - [{spec: {volumes: [{name: v, projected: {sources: [{secret: {name: s, items: [{key: a, path: x}]}}, {serviceAccountToken: {path: x}}]}}]}}, ['volume "v" (Projected): overlapping paths: "x" (ServiceAccountToken) with "x" (Secret "s")']]
    - [{spec: {hostAliases: [{ip: 1.2.3.4}, {ip: 1.2.3.4}]}}, ['spec.hostAliases[1].ip: duplicate ip "1.2.3.4"']]
    - [{spec: {hostAliases: [{ip: "2001:db8::0:1"}]}}, ['spec.hostAliases[0].ip: IPv6 address "2001:db8::0:1" should be in RFC 5952 canonical format ("2001:db8::1")']]
    - [{spec: {imagePullSecrets: [{name: s}, {name: s}]}}, ['spec.imagePullSecrets[1].name: duplicate name "s"']]
    - [{spec: {imagePullSecrets: [{}]}}, ['spec.imagePullSecrets[0].name: invalid empty name ""']]
    - [{spec: {containers: [{name: c, resources: {limits: {memory: 100m}}}]}}, ['spec.containers[0].resources.limits[memory]: fractional byte value "100m" is invalid, must be an integer']]
    - [{spec: {containers: [{name: c, resources: {requests: {cpu: 100m, ephemeral-storage: 1500m}}}]}}, ['spec.containers[0].resources.requests[ephemeral-storage]: fractional byte value "1500m" is invalid, must be an integer']]
    - [{spec: {containers: [{name: c, env: [{name: A, value: a}, {name: A, value: b}]}]}}, ['spec.containers[0].env[1]: hides previous definition of "A", which may be dropped when using apply']]
    - [{spec: {containers: [{name: c, env: [{name: A, value: a}, {name: A, value: $(A)b}]}]}}, []]
    - [{spec: {containers: [{name: c, env: [{name: A, value: a}, {name: A, value: $(A)}]}]}}, ['spec.containers[0].env[1]: hides previous definition of "A", which may be dropped when using apply']]
    - [{spec: {containers: [{name: c, ports: [{containerPort: 80}]}, {name: d, ports: [{containerPort: 80}]}]}}, ["spec.containers[1].ports[0]: duplicate port definition with spec.containers[0].ports[0]"]]
    - [{spec: {containers: [{name: c, ports: [{containerPort: 80, protocol: UDP}, {containerPort: 80, protocol: TCP}]}]}}, []]
    - [{spec: {containers: [{name: c, ports: [{containerPort: 80, hostPort: 80}, {containerPort: 80}]}]}}, ["spec.containers[0].ports[1]: overlapping port definition with spec.containers[0].ports[0]"]]
    - [{spec: {containers: [{name: c, ports: [{containerPort: 80, hostPort: 80}, {containerPort: 80, hostPort: 80, hostIP: 10.0.0.1}]}]}}, ["spec.containers[0].ports[1]: dangerously ambiguous port definition with spec.containers[0].ports[0]"]]
    - - {spec: {containers: [{name: c, ports: [{name: a, containerPort: 80}]}, {name: d, ports: [{name: a, containerPort: 81}]}]}}
      - ['spec.containers[1].ports[0]: duplicate port name "a" with spec.containers[0].ports[0], services and probes that select ports by name will use spec.containers[0].ports[0]']
    - [{spec: {terminationGracePeriodSeconds: -1}}, ["spec.terminationGracePeriodSeconds: must be >= 0; negative values are invalid and will be treated as 1"]]
    - [{spec: {terminationGracePeriodSeconds: -1}}, [], {}]
- resource: deployments.apps
  object:
    metadata: {name: d, generation: 1}
    spec: {template: {spec: {containers: [{name: c, image: i}]}}}
  rows:
    - [{metadata: {name: a.b}}, ["metadata.name: this is used in Pod names and hostnames, which can result in surprising behavior; a DNS label is recommended: [must not contain dots]"]]
    - [{spec: {template: {spec: {imagePullSecrets: [{}]}}}}, ['spec.template.spec.imagePullSecrets[0].name: invalid empty name ""']]
    - [{spec: {template: {spec: {imagePullSecrets: [{}]}}}}, [], {metadata: {generation: 1}}]
    - [{metadata: {generation: 2}, spec: {template: {spec: {imagePullSecrets: [{}]}}}}, ['spec.template.spec.imagePullSecrets[0].name: invalid empty name ""'], {}]
    - [{spec: {template: {metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}}}}}, ['spec.template.metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]: deprecated since v1.30; use the "appArmorProfile" field instead']]
- resource: statefulsets.apps
  object:
    metadata: {name: d}
    spec: {template: {spec: {containers: [{name: c, image: i}]}}}
  rows:
    - [{spec: {revisionHistoryLimit: -1}}, ["spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended"]]
    - [{spec: {volumeClaimTemplates: [{spec: {resources: {requests: {storage: 1m}}}}]}}, ['spec.volumeClaimTemplates[0].resources.requests[storage]: fractional byte value "1m" is invalid, must be an integer']]
- resource: cronjobs.batch
  object:
    metadata: {name: d}
    spec: {jobTemplate: {spec: {template: {spec: {containers: [{name: c, image: i}]}}}}}
  rows:
    - [{spec: {jobTemplate: {spec: {template: {spec: {hostAliases: [{ip: 1.1.1.1}, {ip: 1.1.1.1}]}}}}}}, ['spec.jobTemplate.spec.template.spec.hostAliases[1].ip: duplicate ip "1.1.1.1"']]
    - [{spec: {jobTemplate: {spec: {completionMode: Indexed, completions: 100001, parallelism: 10001}}}}, ["spec.jobTemplate.spec: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail"]]
- resource: services
  object:
    metadata: {name: s}
    spec: {type: ClusterIP, clusterIP: 10.0.0.1, clusterIPs: [10.0.0.1], sessionAffinity: None}
  rows:
    - [{metadata: {annotations: {service.kubernetes.io/topology-aware-hints: Auto}}}, ["annotation service.kubernetes.io/topology-aware-hints is deprecated, please use service.kubernetes.io/topology-mode instead"]]
    - [{spec: {externalIPs: [1.2.3.4]}}, ["spec.externalIPs is deprecated and may no longer be implemented in some clusters"]]
    - [{spec: {clusterIP: None, clusterIPs: [None]}}, []]
    - [{spec: {clusterIP: None, sessionAffinity: ClientIP, externalIPs: [1.2.3.4]}}, ["spec.externalIPs is ignored for headless services", "spec.SessionAffinity is ignored for headless services"]]
    - [{spec: {type: ExternalName, externalName: a.b, externalIPs: [1.2.3.4]}}, ['spec.externalIPs is ignored when spec.type is "ExternalName"']]
    - [{spec: {externalName: a.b}}, ['spec.externalName is ignored when spec.type is not "ExternalName"'], {}]
    - [{spec: {trafficDistribution: PreferClose}}, ['spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"']]
    - [{spec: {loadBalancerSourceRanges: ["2001:db8:0::/64"]}}, ['spec.loadBalancerSourceRanges[0]: IPv6 CIDR value "2001:db8:0::/64" should be in RFC 5952 canonical format ("2001:db8::/64")']]
- resource: ingresses.networking.k8s.io
  object: {metadata: {name: i}, spec: {}}
  rows:
    - [{metadata: {annotations: {kubernetes.io/ingress.class: nginx}}}, ["annotation \"kubernetes.io/ingress.class\" is deprecated, please use 'spec.ingressClassName' instead"]]
    - [{metadata: {annotations: {kubernetes.io/ingress.class: nginx}}, spec: {ingressClassName: nginx}}, []]
    - [{metadata: {annotations: {kubernetes.io/ingress.class: nginx}}}, [], {}]
- resource: serviceaccounts
  object: {metadata: {name: a}}
  rows:
    - [{metadata: {annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}}, ["metadata.annotations[kubernetes.io/enforce-mountable-secrets]: deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets"]]
    - [{metadata: {annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}}, [], {metadata: {annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}}]
- resource: persistentvolumeclaims
  object: {metadata: {name: c}, spec: {}}
  rows:
    - [{metadata: {annotations: {volume.beta.kubernetes.io/storage-class: x}}}, ['metadata.annotations[volume.beta.kubernetes.io/storage-class]: deprecated since v1.8; use "storageClassName" attribute instead']]
- resource: persistentvolumes
  object: {metadata: {name: c}, spec: {}}
  rows:
    - [{spec: {persistentVolumeReclaimPolicy: Recycle}}, ["spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning."]]
- resource: customresourcedefinitions.apiextensions.k8s.io
  object: {metadata: {name: c}, spec: {}}
  rows:
    - [{spec: {versions: [{schema: {openAPIV3Schema: {properties: {a: {type: string, format: colour}, b: {type: integer, format: int32}, c: {type: string, format: date-time}}}}}]}}, ['unrecognized format "colour"']]
- resource: configmaps
  object: {metadata: {name: c.d}}
  rows:
    - [{}, []]
