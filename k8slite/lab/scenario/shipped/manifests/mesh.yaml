# A pod on each node, whose pages succeed only while it reaches the pods of all other nodes:
#   /cgi-bin/new           opens a connection to each pod
#   /cgi-bin/established   looks at a connection to each pod, which carries 4 messages a second
apiVersion: v1
kind: ConfigMap
metadata: {name: mesh}
data:
  start: |
    mkdir -p /tmp/www/cgi-bin /tmp/talking /tmp/answering
    echo hello > /tmp/www/index.html
    for page in new established; do ln -sf /mesh/page "/tmp/www/cgi-bin/$page"; done
    trap 'exit 0' TERM
    nc -ll -p 7 -e cat &
    httpd -f -p 8080 -h /tmp/www &
    while :; do
      nslookup -type=a "mesh-pods.$NAMESPACE.svc.cluster.local" |
        awk -v own="$POD_IP" '/^Name/ { getline; if ($2 != own) print $2 }' > /tmp/found
      mv /tmp/found /tmp/peers
      for peer in $(cat /tmp/peers); do
        mkdir "/tmp/talking/$peer" 2> /dev/null || continue
        (
          PEER=$peer nc -w 2 "$peer" 7 -e /mesh/talk
          rm -f "/tmp/answering/$peer"
          sleep 2   # long enough for the load to notice
          rmdir "/tmp/talking/$peer"
        ) &
      done
      sleep 2 & wait $!
    done
  talk: |
    #!/bin/sh
    while echo ping && read -r -t 2 answer; do
      : > "/tmp/answering/$PEER"
      sleep 0.25
    done
    echo "the established connection to $PEER has ended" >&2
  page: |
    #!/bin/sh
    fail() {
      echo "$1" >&2
      printf 'Status: 502 Bad Gateway\r\n\r\n%s\n' "$1"
      exit
    }
    [ -s /tmp/peers ] || fail "DNS lists no pod on another node"
    while read -r peer; do
      case $0 in
      *new) nc -w 2 "$peer" 7 -e /bin/true < /dev/null || fail "cannot connect to $peer" ;;
      *) [ -e "/tmp/answering/$peer" ] || fail "no established connection to $peer" ;;
      esac
    done < /tmp/peers
    printf 'Content-Type: text/plain\r\n\r\nok\n'
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: mesh
  labels: {app: mesh}
spec:
  selector:
    matchLabels: {app: mesh}
  template:
    metadata:
      labels: {app: mesh}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations:
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers:
      - name: mesh
        image: busybox:1.36
        command: [sh, /mesh/start]
        env:
        - name: POD_IP
          valueFrom:
            fieldRef: {fieldPath: status.podIP}
        - name: NAMESPACE
          valueFrom:
            fieldRef: {fieldPath: metadata.namespace}
        ports:
        - {name: http, containerPort: 8080}
        # Once it is ready, a pod stays in the Service, so that its failures reach the load.
        startupProbe:
          httpGet: {port: http, path: /cgi-bin/established}
          periodSeconds: 1
          failureThreshold: 600
        volumeMounts:
        - {name: scripts, mountPath: /mesh}
      volumes:
      - name: scripts
        configMap: {name: mesh, defaultMode: 0755}
---
apiVersion: v1
kind: Service
metadata: {name: mesh}
spec:
  selector: {app: mesh}
  ports:
  - {name: http, port: 8080}
---
apiVersion: v1
kind: Service
metadata: {name: mesh-pods}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: mesh}
