apiVersion: v1
kind: Pod
metadata:
  name: keepalived
  namespace: kube-system
  labels: {app: keepalived}
spec:
  hostNetwork: true
  containers:
  - name: keepalived
    image: load-balancer:1
    command: [keepalived, --dont-fork, --log-console, --no-syslog, --vrrp]
    args: [--pid, /tmp/keepalived.pid, --vrrp_pid, /tmp/vrrp.pid]
    securityContext:
      capabilities:
        add: [NET_ADMIN, NET_BROADCAST, NET_RAW]
    volumeMounts:
    - {name: config, mountPath: /etc/keepalived, readOnly: true}
  volumes:
  - name: config
    hostPath: {path: /etc/keepalived, type: Directory}
