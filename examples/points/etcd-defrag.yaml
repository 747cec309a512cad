# etcd 3.5.1 applies writes twice after a crash during a defragmentation.
#   k8slite chaos search etcd-defrag.yaml --set bin=DIRECTORY --keep-going --report out
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: etcd-defrag}
spec:
  parameters:
    bin: /usr/bin   # the directory with etcd and etcdctl
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: k8slite image build-rootfs etcd:1 --program "$(params.bin)/etcd" --program "$(params.bin)/etcdctl" --name "$K8SLITE_CLUSTER"
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: etcd}
    spec:
      selector: {matchLabels: {app: etcd}}
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Mi}}}
      template:
        metadata: {labels: {app: etcd}}
        spec:
          terminationGracePeriodSeconds: 1
          containers:
          - name: etcd
            image: etcd:1
            imagePullPolicy: Never
            volumeMounts: [{name: data, mountPath: /data}]
            command: [etcd, --data-dir=/data/etcd, --heartbeat-interval=20, --election-timeout=200]
            args: ["--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://localhost:2379"]
  apps:
  - name: etcd
    pods: default/app=etcd
    maintenance:
    - {name: defrag, exec: etcdctl defrag}
  load:
  - set: {app: etcd, rate: 40, client: etcd}
