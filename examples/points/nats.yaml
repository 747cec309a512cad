# A single NATS server with JetStream. It loses a stream if it crashes while updating that stream.
# By default it syncs only every two minutes, so the command below does not test power loss.
#   k8slite chaos search nats.yaml --set bin=DIRECTORY --faults kill --report out
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: nats}
spec:
  parameters:
    bin: /usr/sbin   # the directory with nats-server
  cluster: {controlPlanes: 1, nodes: 1}
  recoveryTimeout: 20s
  setup:
  - run: k8slite image build-rootfs nats:1 --program "$(params.bin)/nats-server" --name "$K8SLITE_CLUSTER"
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: nats}
    data:
      # The script's stdin and stdout are connected to the server. Each run sets a new description.
      stream: |
        config="{\"name\": \"set\", \"subjects\": [\"set.*\"], \"description\": \"$RANDOM\"}"
        printf 'SUB answer 1\r\nPUB $JS.API.STREAM.%s.set answer %d\r\n%s\r\n' $1 ${#config} "$config"
        timeout 10 grep -m1 '^{' | grep -q '"created"'
  - {apiVersion: v1, kind: Service, metadata: {name: nats}, spec: {clusterIP: None, selector: {app: nats}}}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: nats}
    spec:
      selector: {matchLabels: {app: nats}}
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Mi}}}
      template:
        metadata: {labels: {app: nats}}
        spec:
          terminationGracePeriodSeconds: 1
          volumes: [&scripts {name: scripts, configMap: {name: nats}}]
          containers:
          - name: nats
            image: nats:1
            imagePullPolicy: Never
            volumeMounts: [{name: data, mountPath: /data}, &mount {name: scripts, mountPath: /scripts}]
            command: [nats-server, --jetstream, --store_dir, /data]
  - apiVersion: batch/v1
    kind: Job
    metadata: {name: create-stream}
    spec:
      template:
        spec:
          restartPolicy: Never
          volumes: [*scripts]
          containers:
          - name: create
            image: nats:1
            imagePullPolicy: Never
            volumeMounts: [*mount]
            command: [sh, -c, "until nc nats 4222 -e sh /scripts/stream CREATE; do sleep 0.2; done"]
  apps:
  - name: nats
    pods: default/app=nats
    maintenance:
    - {name: update, exec: nc 127.0.0.1 4222 -e sh /scripts/stream UPDATE}
  load:
  - set: {app: nats, rate: 30, client: {run: python3 nats_client.py, reconnects: true}}
