# An Indexed Job with six parts, which run three at a time. A pod's index selects its part.
#   kubectl logs -l job-name=parts --prefix
apiVersion: batch/v1
kind: Job
metadata:
  name: parts
spec:
  completionMode: Indexed
  completions: 6
  parallelism: 3
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: part
          image: busybox:1.36
          command: [sh, -c, 'echo "part $JOB_COMPLETION_INDEX of 6 is done"']
