# Redis or Valkey with `appendfsync always`, which rewrites its log as maintenance. This needs root.
#   k8slite chaos search redis-rewrite.yaml --set bin=DIRECTORY --until-covered --report out
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: redis-rewrite}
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
  - name: redis
    pods: default/app=redis
    maintenance:
    - name: rewrite
      exec: |
        redis-cli bgrewriteaof || exit
        while redis-cli info persistence | grep -q aof_rewrite_in_progress:1; do sleep 0.1; done
  load:
  - set: {app: redis, rate: 50, client: redis}
