# A small SQLite service. In WAL mode with synchronous=FULL, it survives every crash point.
#   k8slite chaos search sqlite.yaml --report out
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: sqlite}
spec:
  parameters:
    journal: {choices: [WAL, TRUNCATE, DELETE, "OFF"]}
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: k8slite image build-python db:1 sqlite_server.py --name "$K8SLITE_CLUSTER"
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
            env: [{name: JOURNAL, value: "$(params.journal)"}]
  apps:
  - {name: db, pods: default/app=db}
  load:
  - set: {app: db, rate: 20, client: {run: python3 ../pysyncobj/client.py, reconnects: true}}
