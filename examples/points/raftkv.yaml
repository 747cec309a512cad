# k8slite's own store as an application, with frequent snapshots and compactions.
#   k8slite chaos search raftkv.yaml --set members=3 --report out
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: raftkv}
spec:
  parameters:
    members:
      choices:
        1: {peers: "store-0=store-0.store:2380"}
        3: {peers: "store-0=store-0.store:2380,store-1=store-1.store:2380,store-2=store-2.store:2380"}
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: k8slite image build-rootfs store:1 --program raftkv --package k8slite --name "$K8SLITE_CLUSTER"
  - apiVersion: v1
    kind: Service
    metadata: {name: store}
    spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: store}}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: store}
    spec:
      serviceName: store
      replicas: $(params.members)
      podManagementPolicy: Parallel
      selector: {matchLabels: {app: store}}
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Mi}}}
      template:
        metadata: {labels: {app: store}}
        spec:
          terminationGracePeriodSeconds: 1
          containers:
          - name: store
            image: store:1
            imagePullPolicy: Never
            volumeMounts: [{name: data, mountPath: /data}]
            env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
            command: [raftkv, serve, --name=$(POD), --data-dir=/data/store, "--peers=$(params.members.peers)"]
            args:
            - --peer-listen=0.0.0.0:2380
            - --client-listen=0.0.0.0:2381
            - --advertise=$(POD).store:2381
            - --etcd-listen=0.0.0.0:2379
            - --etcd-advertise=$(POD).store:2379
            - --snapshot-entries=50
            - --auto-compaction-retention=5s
  apps:
  - name: store
    pods: default/app=store
    leader: {http: 2379/metrics, contains: etcd_server_is_leader 1}
  load:
  - set: {app: store, rate: 30, client: etcd}
