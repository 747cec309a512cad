# A search split into three shards, and a Job that merges their results. The image needs k8slite:
#   k8slite image build-rootfs k8slite:local --program k8slite --package k8slite
#   kubectl create configmap scenario --from-file=scenario.yaml
#   kubectl apply -f job.yaml
#   kubectl wait job/verdict --for=jsonpath={.status.ready}=1 --timeout=5m
#   kubectl logs --follow job/verdict
# On a cluster of several machines, the claim needs a ReadWriteMany storage class. A replacement pod
# resumes its shard. Without --simulate, the pods must be privileged, since each starts a cluster.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: search}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: search}
data: {SHARDS: "3", FOR: 10m, SEED: "1"}
---
apiVersion: batch/v1
kind: Job
metadata: {name: shards}
spec:
  completionMode: Indexed
  completions: 3
  parallelism: 3
  backoffLimitPerIndex: 2
  podReplacementPolicy: Failed   # so that two pods never write one shard
  template:
    spec:
      restartPolicy: Never
      volumes:
      - {name: out, persistentVolumeClaim: {claimName: search}}
      - {name: scenario, configMap: {name: scenario}}
      containers:
      - name: shard
        image: k8slite:local
        envFrom: [{configMapRef: {name: search}}]
        volumeMounts: [{name: out, mountPath: /out}, {name: scenario, mountPath: /scenario}]
        command:
        - sh
        - -c
        - |
          shard=$((JOB_COMPLETION_INDEX + 1))
          k8slite chaos search /scenario/scenario.yaml --simulate \
            --for "$FOR" --seed "$SEED" --shard "$shard/$SHARDS" --report "/out/$shard" &
          # The shell would not pass SIGTERM on by itself.
          trap 'kill $!; wait; exit 143' TERM
          wait $!
          # A finding and an inconclusive search are results. Only an interruption is tried again.
          [ $? -lt 128 ] && touch "/out/$shard.ended"
---
apiVersion: batch/v1
kind: Job
metadata: {name: verdict}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      volumes: [{name: out, persistentVolumeClaim: {claimName: search}}]
      containers:
      - name: verdict
        image: k8slite:local
        envFrom: [{configMapRef: {name: search}}]
        volumeMounts: [{name: out, mountPath: /out}]
        command:
        - sh
        - -c
        - |
          # After two hours, a shard that has not ended makes the verdict inconclusive.
          for second in $(seq 7200); do
            [ "$(ls /out | grep -c ended)" = "$SHARDS" ] && break
            sleep 1
          done
          exec k8slite chaos report /out
