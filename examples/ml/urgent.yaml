# A high-priority server that preempts a batch pod to get a GPU.
apiVersion: v1
kind: Pod
metadata:
  name: chat
spec:
  priorityClassName: serving
  terminationGracePeriodSeconds: 1
  containers:
    - name: server
      image: busybox:1.36
      command: [sleep, "86400"]
      resources:
        limits:
          nvidia.com/gpu: 1
