# PySyncObj 0.3.15 forgets its term at a restart, and can then lose an acknowledged write.
#   python3 -m venv /tmp/old && /tmp/old/bin/pip install pysyncobj==0.3.15
#   k8slite chaos search app.yaml --set python=/tmp/old --for 20m --report out
# As root, the search may first find that a power loss on all pods loses writes, even in 0.3.16,
# because the journal is never synced. To skip that bug, add --faults
# kill,restart,pause,partition,delay
# With --set compaction=100, it finds that 0.3.17 loses writes if all pods crash after a dump.
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: pysyncobj}
spec:
  parameters:
    python: python3   # an interpreter or environment that has PySyncObj
    compaction: 5000   # the number of log entries between dumps (snapshots)
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: k8slite image build-python db:1 server.py --python "$(params.python)" --name "$K8SLITE_CLUSTER"
  - apiVersion: v1
    kind: Service
    metadata: {name: db}
    spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: db}}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      serviceName: db
      replicas: 3
      podManagementPolicy: Parallel
      selector: {matchLabels: {app: db}}
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
      template:
        metadata: {labels: {app: db}}
        spec:
          terminationGracePeriodSeconds: 1
          containers:
          - name: db
            image: db:1
            imagePullPolicy: Never
            env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: COMPACTION, value: "$(params.compaction)"}
            volumeMounts: [{name: data, mountPath: /data}]
  apps:
  - name: db
    pods: default/app=db
    leader: {http: 8080/leader, contains: "true"}
  load:
  - set: {app: db, rate: 20, client: {run: python3 client.py, reconnects: true}}
