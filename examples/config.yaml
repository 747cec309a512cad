# A ConfigMap used as environment variables and as files, in a pod whose init container shares a
# volume with the main container.
apiVersion: v1
kind: ConfigMap
metadata:
  name: greeting
data:
  word: hello
  greeting.txt: |
    hello from a file
---
apiVersion: v1
kind: Pod
metadata:
  name: greeter
spec:
  restartPolicy: Always
  terminationGracePeriodSeconds: 2
  volumes:
    - name: shared
      emptyDir: {}
    - name: config
      configMap:
        name: greeting
  initContainers:
    - name: prepare
      image: busybox:1.36
      command: [sh, -c, 'echo "$WORD" > "$K8SLITE_ROOT/shared/word"']
      env:
        - name: WORD
          valueFrom:
            configMapKeyRef:
              name: greeting
              key: word
      volumeMounts:
        - name: shared
          mountPath: /shared
  containers:
    - name: greeter
      image: busybox:1.36
      command:
        - sh
        - -c
        - 'cat "$K8SLITE_ROOT/shared/word" "$K8SLITE_ROOT/config/greeting.txt"; exec sleep 1000000'
      volumeMounts:
        - name: shared
          mountPath: /shared
        - name: config
          mountPath: /config
