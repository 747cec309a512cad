# A server that only pods with the label `clearance: secret` can reach.
#   kubectl exec friend -- timeout 2 wget -q -O - vault:8080      # succeeds
#   kubectl exec stranger -- timeout 2 wget -q -O - vault:8080    # is blocked
apiVersion: v1
kind: Pod
metadata:
  name: vault
  labels: {app: vault}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: vault
      image: busybox:1.36
      command: [sh, -c, 'mkdir /srv && echo gold > /srv/index.html; exec httpd -f -p 8080 -h /srv']
      readinessProbe:
        httpGet: {port: 8080, path: /}
        periodSeconds: 1
---
apiVersion: v1
kind: Service
metadata:
  name: vault
spec:
  selector: {app: vault}
  ports:
    - port: 8080
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: vault
spec:
  podSelector:
    matchLabels: {app: vault}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {clearance: secret}
      ports:
        - port: 8080
---
apiVersion: v1
kind: Pod
metadata:
  name: friend
  labels: {clearance: secret}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - {name: main, image: "busybox:1.36", command: [sleep, "1000000"]}
---
apiVersion: v1
kind: Pod
metadata:
  name: stranger
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - {name: main, image: "busybox:1.36", command: [sleep, "1000000"]}
