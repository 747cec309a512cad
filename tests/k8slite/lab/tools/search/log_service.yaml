apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: log}
spec:
  parameters:
    bug: none
    every: 20
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: k8slite image build-python db:1 log_service.py --name "$K8SLITE_CLUSTER"
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      selector: {matchLabels: {app: db}}
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Mi}}}
      template:
        metadata: {labels: {app: db}}
        spec:
          terminationGracePeriodSeconds: 1
          containers:
          - name: db
            image: db:1
            imagePullPolicy: Never
            volumeMounts: [{name: data, mountPath: /data}]
            env: [{name: BUG, value: "$(params.bug)"}, {name: REWRITE_EVERY, value: "$(params.every)"}]
  apps:
  - {name: db, pods: default/app=db}
  load:
  - set: {app: db, rate: 20, client: {run: python3 ../../../../../examples/pysyncobj/client.py}}
