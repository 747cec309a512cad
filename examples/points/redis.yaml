# Redis with `appendfsync always`. Version 5.0.6 ignores a failed fsync. This needs root.
#   k8slite chaos search redis.yaml --set bin=DIRECTORY --report out
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: redis}
spec:
  parameters:
    bin: /usr/bin   # the directory with redis-server and redis-cli
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: k8slite image build-rootfs redis:1 --program "$(params.bin)/redis-server" --program "$(params.bin)/redis-cli" --name "$K8SLITE_CLUSTER"
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: redis}
    spec:
      selector: {matchLabels: {app: redis}}
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Mi}}}
      template:
        metadata: {labels: {app: redis}}
        spec:
          terminationGracePeriodSeconds: 1
          containers:
          - name: redis
            image: redis:1
            imagePullPolicy: Never
            volumeMounts: [{name: data, mountPath: /data}]
            command: [redis-server, --dir, /data, --protected-mode, "no", --save, ""]
            args: [--appendonly, "yes", --appendfsync, always]
  apps:
  - {name: redis, pods: default/app=redis}
  load:
  - set: {app: redis, rate: 50, client: redis}
