# A CronJob that prints a report every minute and keeps the last three Jobs.
#   kubectl create job now --from=cronjob/report && kubectl logs -f job/now
apiVersion: batch/v1
kind: CronJob
metadata:
  name: report
spec:
  schedule: "* * * * *"
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 3
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          restartPolicy: OnFailure
          containers:
            - name: report
              image: busybox:1.36
              command: [sh, -c, 'echo "report of $(date -u +%H:%M)"']
