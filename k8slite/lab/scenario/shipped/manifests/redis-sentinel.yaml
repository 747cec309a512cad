# Three Redis servers, each with a Sentinel beside it. redis-0 is the first primary.
apiVersion: v1
kind: Service
metadata: {name: redis}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: redis}
  ports: [{name: redis, port: 6379}, {name: sentinel, port: 26379}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: redis
          image: redis:local
          imagePullPolicy: Never
          command:
            - sh
            - -c
            - |
              # Sentinel records the server's role in this file, so a restart keeps the role.
              if [ ! -f /data/redis.conf ]; then
                printf 'dir /data\nprotected-mode no\nrepl-diskless-sync-delay 0\n' >/data/redis.new &&
                { [ $HOSTNAME = redis-0 ] || echo "replicaof redis-0.redis 6379" >>/data/redis.new; } &&
                sync /data/redis.new && mv /data/redis.new /data/redis.conf || exit  # whole or absent
              fi
              exec redis-server /data/redis.conf
          volumeMounts: [{name: data, mountPath: /data}]
        - name: sentinel
          image: redis:local
          imagePullPolicy: Never
          command:
            - sh
            - -c
            - |
              if [ ! -f /data/sentinel.conf ]; then
                # A Sentinel that starts before the replicas finds them only after 10 s.
                ask() { redis-cli -h redis-0.redis "$@" 2>/dev/null; }
                until [ "$(ask info replication | grep -c state=online)" = 2 ]; do sleep 0.5; done
                primary=$(ask client info | sed 's/.*laddr=\([0-9.]*\):.*/\1/')
                cat >/data/sentinel.new <<END || exit
              protected-mode no
              sentinel monitor mymaster $primary 6379 2
              sentinel down-after-milliseconds mymaster 3000
              sentinel failover-timeout mymaster 6000
              END
                sync /data/sentinel.new && mv /data/sentinel.new /data/sentinel.conf || exit
              fi
              exec redis-server /data/sentinel.conf --sentinel
          startupProbe:
            exec:
              command: [sh, -c, "redis-cli -p 26379 info sentinel | grep slaves=2,sentinels=3"]
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 120
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
