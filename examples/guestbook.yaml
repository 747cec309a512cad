# A guestbook: two web servers in front of a database that keeps its entries on a volume.
#   kubectl apply -f examples/guestbook.yaml
#   kubectl port-forward service/guestbook 8080 &
#   curl 'localhost:8080/cgi-bin/sign?hello'; curl localhost:8080/cgi-bin/read
# It uses only busybox, so it needs no registry. Pods must run as containers.
apiVersion: v1
kind: ConfigMap
metadata:
  name: guestbook
data:
  # The database appends entries to a file and lists them.
  db-append: |
    #!/bin/sh
    echo "$QUERY_STRING" >> /data/entries
    printf 'Content-Type: text/plain\r\n\r\nthank you\n'
  db-all: |
    #!/bin/sh
    printf 'Content-Type: text/plain\r\n\r\n'
    cat /data/entries 2>/dev/null
  # The web servers are stateless, and find the database through DNS.
  web-sign: |
    #!/bin/sh
    printf 'Content-Type: text/plain\r\n\r\n'
    wget -q -O - "http://guestbook-db:8080/cgi-bin/append?$QUERY_STRING"
  web-read: |
    #!/bin/sh
    printf 'Content-Type: text/plain\r\n\r\n'
    wget -q -O - http://guestbook-db:8080/cgi-bin/all
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: guestbook
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: guestbook-db
spec:
  strategy:
    type: Recreate
  selector:
    matchLabels: {app: guestbook, tier: db}
  template:
    metadata:
      labels: {app: guestbook, tier: db}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: db
          image: busybox:1.36
          command: [httpd, -f, -p, "8080", -h, /srv]
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe:
            httpGet: {port: http, path: /cgi-bin/all}
            periodSeconds: 1
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: scripts, mountPath: /srv/cgi-bin}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: guestbook}
        - name: scripts
          configMap:
            name: guestbook
            defaultMode: 0755
            items:
              - {key: db-append, path: append}
              - {key: db-all, path: all}
---
apiVersion: v1
kind: Service
metadata:
  name: guestbook-db
spec:
  selector: {app: guestbook, tier: db}
  ports:
    - {port: 8080, targetPort: http}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: guestbook
spec:
  replicas: 2
  selector:
    matchLabels: {app: guestbook, tier: web}
  template:
    metadata:
      labels: {app: guestbook, tier: web}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: busybox:1.36
          command: [httpd, -f, -p, "8080", -h, /srv]
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 1
          volumeMounts:
            - {name: scripts, mountPath: /srv/cgi-bin}
      volumes:
        - name: scripts
          configMap:
            name: guestbook
            defaultMode: 0755
            items:
              - {key: web-sign, path: sign}
              - {key: web-read, path: read}
---
apiVersion: v1
kind: Service
metadata:
  name: guestbook
spec:
  selector: {app: guestbook, tier: web}
  ports:
    - {port: 8080, targetPort: http}
