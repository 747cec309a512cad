# The smallest network add-on, for a cluster with --disable-default-cni. It needs only busybox.
#
# A node with the address A.B.C.N gives its pods 10.244.N.0/24, through the reference plugin ptp.
# Its agent finds the other nodes in DNS, and routes their pods' ranges to them.
#
# To see the scenario network-add-on fail, set BUG to one of these:
#   flush   The agent removes its routes when it stops.
#   once    The agent sets a node up only once, and so does nothing after a reboot.
apiVersion: v1
kind: Service
metadata: {name: host-routes, namespace: kube-system}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: host-routes}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: host-routes, namespace: kube-system}
spec:
  selector:
    matchLabels: {app: host-routes}
  updateStrategy:
    rollingUpdate: {maxUnavailable: 100%}
  template:
    metadata:
      labels: {app: host-routes}
    spec:
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 5
      tolerations:
      - operator: Exists
      containers:
      - name: agent
        image: busybox:1.36
        securityContext:
          capabilities: {add: [NET_ADMIN]}
        env:
        - {name: BUG, value: none}
        - name: NODE_IP
          valueFrom:
            fieldRef: {fieldPath: status.hostIP}
        command:
        - sh
        - -c
        - |
          range() { echo "10.244.${1##*.}.0/24"; }
          other_nodes() {
            nslookup -type=a host-routes.kube-system.svc.cluster.local |
              awk -v own="$NODE_IP" '/^Name/ { getline; if ($2 != own) print $2 }'
          }
          stop() {
            if [ "$BUG" = flush ]; then
              for node in $(other_nodes); do ip route del "$(range "$node")"; done
            fi
            exit 0
          }
          trap stop TERM

          cat > /cni/draft <<END
          {"cniVersion": "0.4.0", "name": "host-routes", "plugins": [{
            "type": "ptp",
            "ipam": {"type": "host-local", "subnet": "$(range "$NODE_IP")",
                     "routes": [{"dst": "0.0.0.0/0"}]}
          }]}
          END
          mv /cni/draft /cni/10-host-routes.conflist

          while :; do
            for node in $(other_nodes); do
              [ "$BUG" = once ] && [ -e "/cni/routed-$node" ] && continue
              ip route replace "$(range "$node")" via "$node"
              [ "$BUG" = once ] && touch "/cni/routed-$node"
            done
            sleep 2 & wait $!
          done
        volumeMounts:
        - {name: cni, mountPath: /cni}
      volumes:
      - name: cni
        hostPath: {path: /etc/cni/net.d}
