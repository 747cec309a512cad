# A shop whose pages come from a catalog service. It works, until something goes wrong:
#   k8slite chaos service default/shop -f examples/service/naive --depends-on catalog
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  selector: {app: shop}
  ports: [{port: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      containers:
      - name: shop
        image: busybox:1.36
        command:
        - sh
        - -c
        - |
          mkdir -p /tmp/www/cgi-bin && cd /tmp/www && echo ok > healthz
          cat > cgi-bin/index.cgi <<'END'
          #!/bin/sh
          page=$(timeout 4 wget -qO- http://catalog:8080/hostname) || printf 'Status: 502 Bad Gateway\r\n'
          printf 'Content-Type: text/plain\r\n\r\n%s\n' "$page"
          END
          chmod +x cgi-bin/index.cgi
          trap 'exit 0' TERM
          sleep 3  # like most programs, it takes a while to start
          httpd -f -p 8080 & wait
        livenessProbe:
          httpGet: {path: /, port: 8080}
          periodSeconds: 4
          timeoutSeconds: 3
---
apiVersion: v1
kind: Service
metadata: {name: catalog}
spec:
  selector: {app: catalog}
  ports: [{port: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: catalog}
spec:
  selector: {matchLabels: {app: catalog}}
  template:
    metadata: {labels: {app: catalog}}
    spec:
      containers:
      - name: catalog
        image: busybox:1.36
        command: [sh, -c, "trap 'exit 0' TERM; httpd -f -p 8080 -h /etc & wait"]
