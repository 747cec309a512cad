# Three pods with stable names and their own volumes, which find each other through DNS.
#   kubectl delete pod member-1; kubectl logs member-1    # it keeps its name and volume
apiVersion: v1
kind: Service
metadata:
  name: members
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: member}
  ports:
    - {name: http, port: 8080}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: member
spec:
  serviceName: members
  replicas: 3
  selector:
    matchLabels: {app: member}
  template:
    metadata:
      labels: {app: member}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: member
          image: busybox:1.36
          command:
            - sh
            - -c
            - |
              echo "started" >> /data/lives
              echo "$(hostname), life $(wc -l < /data/lives)" | tee /data/index.html
              exec httpd -f -p 8080 -h /data
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe:
            # A member is ready once it reaches the first one.
            exec:
              command: [wget, -q, -O, /dev/null, "http://member-0.members:8080/"]
            periodSeconds: 1
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Mi
