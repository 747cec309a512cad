# A training run on four GPUs: an Indexed Job with one worker per GPU. Workers find each other
# through DNS. An eviction does not count as a failure, but exit code 42 (bad data) fails the Job.
#   kubectl apply -f training.yaml; kubectl logs -f -l job-name=train --prefix
apiVersion: v1
kind: Service
metadata:
  name: train
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    job-name: train
---
apiVersion: batch/v1
kind: Job
metadata:
  name: train
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  backoffLimit: 3
  podFailurePolicy:
    rules:
      - action: Ignore
        onPodConditions:
          - type: DisruptionTarget
      - action: FailJob
        onExitCodes:
          containerName: worker
          operator: In
          values: [42]
  template:
    spec:
      subdomain: train
      restartPolicy: Never
      containers:
        - name: worker
          image: busybox:1.36
          command:
            - sh
            - -c
            - |
              echo "rank $JOB_COMPLETION_INDEX of 4 on ${TOY_DEVICES:-no GPU}"
              for epoch in 1 2 3; do
                echo "epoch $epoch done"
                sleep 0.2
              done
          resources:
            limits:
              nvidia.com/gpu: 1
