# One PostgreSQL server on a volume. It breaks deadlocks early, as the workload `append` makes many.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres}
spec:
  selector:
    matchLabels: {app: postgres}
  template:
    metadata:
      labels: {app: postgres}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {runAsUser: 65534, runAsGroup: 65534}  # PostgreSQL refuses to run as root
      containers:
        - name: postgres
          image: postgresql:local
          imagePullPolicy: Never
          envFrom: [{configMapRef: {name: postgres, optional: true}}]  # OPTIONS, for the server
          command: [sh, -ec]
          args:
            - |
              if [ ! -d /data/postgres ]; then
                rm -rf /data/new
                initdb --no-sync --no-locale --encoding UTF8 --wal-segsize 1 --username postgres /data/new
                echo "host all all all trust" > /data/new/pg_hba.conf
                sync -f /data/new  # the files must be on the disk before they get their name
                mv /data/new /data/postgres
              fi
              sync /data
              rm -f /data/postgres/postmaster.pid
              exec postgres -D /data/postgres -h '*' -k /tmp -c shared_buffers=16MB -c deadlock_timeout=20ms $OPTIONS
          readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Mi}}}
