# One MariaDB server on a volume, without accounts. The parameter `snapshots` is its innodb_snapshot_isolation.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: mariadb}
spec:
  selector:
    matchLabels: {app: mariadb}
  template:
    metadata:
      labels: {app: mariadb}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: mariadb
          image: mariadb:local
          imagePullPolicy: Never
          command: [sh, -ec]
          args:
            - |
              set -- --no-defaults --user=root --innodb-buffer-pool-size=32M --innodb-log-file-size=8M
              [ -e /data/ibdata1 ] && ln -sfn . /data/mariadb  # a volume of k8slite 1.1
              # A server that creates its own files cannot recover from a crash until its first checkpoint.
              if [ ! -d /data/mariadb ]; then
                rm -rf /data/new
                mkdir /data/new
                mariadbd "$@" --datadir=/data/new --bootstrap </dev/null
                sync -f /data/new  # the files must be on the disk before they get their name
                mv /data/new /data/mariadb
              fi
              sync /data
              exec mariadbd "$@" --datadir=/data/mariadb --socket=/tmp/socket --skip-grant-tables \
                --skip-name-resolve --innodb-snapshot-isolation=$(params.snapshots)
          readinessProbe: {tcpSocket: {port: 3306}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Mi}}}
