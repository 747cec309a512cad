# A model server that scales with its load. Each prediction uses CPU time, which the autoscaler sees
# in the pod metrics.
#   kubectl apply -f serving.yaml; kubectl rollout status deployment/model
#   kubectl apply -f load.yaml; kubectl get hpa model --watch
apiVersion: apps/v1
kind: Deployment
metadata:
  name: model
spec:
  selector:
    matchLabels:
      app: model
  template:
    metadata:
      labels:
        app: model
    spec:
      terminationGracePeriodSeconds: 2
      containers:
        - name: server
          image: busybox:1.36
          command:
            - sh
            - -c
            - |
              mkdir -p "${K8SLITE_ROOT:-}/srv/cgi-bin" && cd "${K8SLITE_ROOT:-}/srv"
              cat > cgi-bin/predict <<'EOF'
              #!/bin/sh
              i=0
              while [ $i -lt 20000 ]; do i=$((i + 1)); done
              printf 'Content-Type: text/plain\r\n\r\ncat: 0.97\n'
              EOF
              chmod +x cgi-bin/predict
              echo ready > index.html
              trap 'exit 0' TERM
              httpd -f -p "$POD_IP:8501" -h . &
              wait
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
          ports:
            - name: http
              containerPort: 8501
          readinessProbe:
            httpGet:
              port: http
              path: /
            periodSeconds: 1
          resources:
            requests:
              cpu: 20m
              memory: 16Mi
---
apiVersion: v1
kind: Service
metadata:
  name: model
spec:
  selector:
    app: model
  ports:
    - port: 80
      targetPort: http
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: model
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: model
  minReplicas: 1
  maxReplicas: 3
  metrics:
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: 50
