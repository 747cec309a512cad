# A Secret used as environment variables, and as files that only one group can read.
#   kubectl logs login
apiVersion: v1
kind: Secret
metadata:
  name: login
stringData:
  user: jane
  password: correct horse
---
apiVersion: v1
kind: Pod
metadata:
  name: login
spec:
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsUser: 1000
    runAsNonRoot: true
    fsGroup: 2000
  containers:
    - name: login
      image: busybox:1.36
      command:
        - sh
        - -c
        - |
          echo "$USER_NAME has a password of $(wc -c < /secrets/password) letters"
          stat -L -c 'mode %a, group %g' /secrets/password
          exec sleep 1000000
      env:
        - name: USER_NAME
          valueFrom:
            secretKeyRef: {name: login, key: user}
      volumeMounts:
        - {name: secrets, mountPath: /secrets, readOnly: true}
  volumes:
    - name: secrets
      secret:
        secretName: login
        defaultMode: 0440
