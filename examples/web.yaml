# Three replicas of a small web server that answers with the name of its pod, behind a Service.
#   kubectl apply -f examples/web.yaml
#   kubectl get pods -l app=web -o wide
# Without a registry, the built-in busybox is used. Each pod listens only on its own IP address, so
# this file also works when pods run as plain processes and share the host's network.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  labels:
    app: web
spec:
  replicas: 3
  selector:
    matchLabels:
      app: web
  template:
    metadata:
      labels:
        app: web
    spec:
      terminationGracePeriodSeconds: 5
      containers:
        - name: web
          image: busybox:1.36
          command:
            - sh
            - -c
            - |
              mkdir -p "${K8SLITE_ROOT:-}/tmp/www" && cd "${K8SLITE_ROOT:-}/tmp/www"
              echo "$POD_NAME" > index.html
              echo "listening on $POD_IP:8080"
              trap 'exit 0' TERM
              httpd -f -p "$POD_IP:8080" -h . &
              wait
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
          ports:
            - name: http
              containerPort: 8080
          readinessProbe:
            httpGet:
              port: http
              path: /
            periodSeconds: 1
            failureThreshold: 1
          resources:
            requests:
              cpu: 10m
              memory: 16Mi
---
apiVersion: v1
kind: Service
metadata:
  name: web
  labels:
    app: web
spec:
  selector:
    app: web
  ports:
    - name: http
      port: 8080
      targetPort: http
