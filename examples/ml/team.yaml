# A team's namespace, with a quota of two GPUs and default resource limits for its pods.
apiVersion: v1
kind: Namespace
metadata:
  name: team-vision
---
apiVersion: v1
kind: ResourceQuota
metadata:
  name: gpus
  namespace: team-vision
spec:
  hard:
    requests.nvidia.com/gpu: "2"
    pods: "10"
---
apiVersion: v1
kind: LimitRange
metadata:
  name: defaults
  namespace: team-vision
spec:
  limits:
    - type: Container
      defaultRequest:
        cpu: 10m
        memory: 16Mi
      default:
        cpu: "1"
        memory: 256Mi
