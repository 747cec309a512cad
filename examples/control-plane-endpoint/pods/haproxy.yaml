apiVersion: v1
kind: Pod
metadata:
  name: haproxy
  namespace: kube-system
  labels: {app: haproxy}
spec:
  hostNetwork: true
  containers:
  - name: haproxy
    image: load-balancer:1
    command: [haproxy, -db, -f, /etc/haproxy/haproxy.cfg]
    volumeMounts:
    - {name: config, mountPath: /etc/haproxy, readOnly: true}
  volumes:
  - name: config
    hostPath: {path: /etc/haproxy, type: Directory}
