# A Job that counts to five and exits.
#   kubectl apply -f examples/job.yaml && kubectl logs -f job/count
apiVersion: batch/v1
kind: Job
metadata:
  name: count
spec:
  completions: 1
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: count
          image: busybox:1.36
          command: [sh, -c, "for i in 1 2 3 4 5; do echo $i; sleep 1; done"]
