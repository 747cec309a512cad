# Three Redis servers with a Sentinel beside each, with Redis's default durability settings.
# `k8slite chaos database` shows how it loses data, and docs/testing/databases.md how to fix that.
apiVersion: v1
kind: ConfigMap
metadata: {name: redis-settings}
data:
  REDIS_FLAGS: ""
  AWAIT_FAILOVER: "no"
---
apiVersion: v1
kind: ConfigMap
metadata: {name: redis-scripts}
data:
  common.sh: |
    # Each pod announces the address of its own Service, which survives the pod's replacement.
    me=$(printenv "REDIS_${HOSTNAME##*-}_SERVICE_HOST")
    current_primary() {
      for pod in redis-0 redis-1 redis-2; do
        [ $pod != "$HOSTNAME" ] || continue
        timeout 2 redis-cli -h $pod -p 26379 sentinel get-master-addr-by-name shop 2>/dev/null |
          grep -m1 '^[0-9]*\.' && return
      done
    }
  redis.sh: |
    . /scripts/common.sh
    # Sentinel records the server's role in redis.conf, so a restart keeps the role.
    if [ ! -f /data/redis.conf ]; then
      primary=$(current_primary)
      while [ "$AWAIT_FAILOVER" = yes ] && [ "$primary" = "$me" ]; do
        echo "this volume is empty, so another member must become the primary"
        sleep 1
        primary=$(current_primary || echo "$me")
      done
      primary=${primary:-$REDIS_0_SERVICE_HOST}
      echo "$primary" >/data/first-primary
      { [ "$primary" = "$me" ] || echo "replicaof $primary 6379"; } >/data/redis.new
      mv /data/redis.new /data/redis.conf
    fi
    exec redis-server /data/redis.conf --dir /data --protected-mode no \
      --replica-announce-ip "$me" --repl-diskless-sync-delay 0 --repl-ping-replica-period 1 $REDIS_FLAGS
  sentinel.sh: |
    . /scripts/common.sh
    if [ ! -f /data/sentinel.conf ]; then
      # A Sentinel that starts before the replicas finds them only after 10 s.
      until primary=$(current_primary || cat /data/first-primary 2>/dev/null) &&
        timeout 2 redis-cli -h "$primary" info replication | grep -q '^slave1:'; do sleep 0.5; done
      cat >/data/sentinel.new <<END
    protected-mode no
    sentinel myid $(echo "$HOSTNAME" | sha1sum | cut -c1-40)
    sentinel announce-ip $me
    sentinel monitor shop $primary 6379 2
    sentinel down-after-milliseconds shop 8000
    sentinel failover-timeout shop 10000
    END
      mv /data/sentinel.new /data/sentinel.conf
    fi
    exec redis-server /data/sentinel.conf --sentinel
---
apiVersion: v1
kind: Service
metadata: {name: sentinel}
spec:
  selector: {app: redis}
  publishNotReadyAddresses: true
  ports: [{port: 26379}]
---
apiVersion: v1
kind: Service
metadata: {name: redis-0}
spec:
  selector: {statefulset.kubernetes.io/pod-name: redis-0}
  publishNotReadyAddresses: true
  ports: [{name: redis, port: 6379}, {name: sentinel, port: 26379}]
---
apiVersion: v1
kind: Service
metadata: {name: redis-1}
spec:
  selector: {statefulset.kubernetes.io/pod-name: redis-1}
  publishNotReadyAddresses: true
  ports: [{name: redis, port: 6379}, {name: sentinel, port: 26379}]
---
apiVersion: v1
kind: Service
metadata: {name: redis-2}
spec:
  selector: {statefulset.kubernetes.io/pod-name: redis-2}
  publishNotReadyAddresses: true
  ports: [{name: redis, port: 6379}, {name: sentinel, port: 26379}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
    spec:
      containers:
        - name: redis
          image: redis:local
          command: [sh, /scripts/redis.sh]
          envFrom: [{configMapRef: {name: redis-settings}}]
          ports: [{containerPort: 6379}]
          readinessProbe:
            exec:
              command: [sh, -c, "redis-cli info replication | grep -qE 'link_status:up|state=online'"]
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts: &mounts
            - {name: data, mountPath: /data}
            - {name: scripts, mountPath: /scripts}
        - name: sentinel
          image: redis:local
          command: [sh, /scripts/sentinel.sh]
          ports: [{containerPort: 26379}]
          readinessProbe: {tcpSocket: {port: 26379}, periodSeconds: 1}
          volumeMounts: *mounts
      volumes: [{name: scripts, configMap: {name: redis-scripts}}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
