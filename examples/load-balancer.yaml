# A LoadBalancer Service that you can reach from your machine without an Ingress.
#   kubectl get service site    # then curl port 8080 of the EXTERNAL-IP
apiVersion: apps/v1
kind: Deployment
metadata:
  name: site
spec:
  replicas: 2
  selector:
    matchLabels: {app: site}
  template:
    metadata:
      labels: {app: site}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: site
          image: busybox:1.36
          command: [sh, -c, 'mkdir /srv && hostname > /srv/index.html; exec httpd -f -p 8080 -h /srv']
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe:
            httpGet: {port: http, path: /}
            periodSeconds: 1
---
apiVersion: v1
kind: Service
metadata:
  name: site
spec:
  type: LoadBalancer
  selector: {app: site}
  ports:
    - {port: 8080, targetPort: http}
