# One owner for each controller that creates objects. Every pod template gets the label `app: NAME`.
- {kind: Deployment, name: deployment}
- {kind: ReplicaSet, name: replicaset}
- {kind: ReplicationController, name: rc}
- {kind: DaemonSet, name: daemonset}
- {kind: DaemonSet, name: daemonset-changed, spec: {updateStrategy: {type: OnDelete}}}
- kind: StatefulSet
  name: statefulset
  spec:
    persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
    volumeClaimTemplates:
    - metadata: {name: data}
      spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
- {kind: StatefulSet, name: statefulset-changed, spec: {updateStrategy: {type: OnDelete}}}
- {kind: Job, name: job}
- {kind: Job, name: job-manual, spec: {manualSelector: true, selector: {matchLabels: {app: job-manual}}}}
- {kind: CronJob, name: cronjob, spec: {schedule: "0 0 29 2 *"}}
- {kind: Service, name: service, spec: {selector: {app: none}, ports: [{port: 80}]}}
- {kind: Service, name: served, spec: {selector: {app: backend}, ports: [{port: 80}]}}
- {kind: Service, name: mirrored, spec: {ports: [{port: 80}]}}
- {kind: Endpoints, name: mirrored, subsets: [{addresses: [{ip: 192.0.2.9}], ports: [{port: 80}]}]}
- kind: Pod
  name: pod
  spec:
    volumes: [{name: scratch, ephemeral: {volumeClaimTemplate: {spec: *claim}}}]
