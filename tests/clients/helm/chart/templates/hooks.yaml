apiVersion: batch/v1
kind: Job
metadata:
  name: migration
  annotations: {helm.sh/hook: post-upgrade}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers:
      - {name: main, image: busybox, command: [{{ quote .Values.migration }}]}
---
apiVersion: v1
kind: Pod
metadata:
  name: check
  annotations: {helm.sh/hook: test}
spec:
  restartPolicy: Never
  containers:
  - {name: main, image: busybox, command: [echo, checked on {{ .Capabilities.KubeVersion.Minor }}]}
