# A Deployment that scales up to three pods when CPU usage exceeds 50% of the request.
#   kubectl get hpa worker --watch; kubectl top pods -l app=worker
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
spec:
  selector:
    matchLabels: {app: worker}
  template:
    metadata:
      labels: {app: worker}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: worker
          image: busybox:1.36
          command: [sh, -c, "while true; do sha256sum /bin/busybox > /dev/null; sleep 0.05; done"]
          resources:
            requests: {cpu: 10m}
            limits: {cpu: 50m}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: worker
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: worker}
  minReplicas: 1
  maxReplicas: 3
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 50}
