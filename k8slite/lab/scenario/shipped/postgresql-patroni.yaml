apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: postgresql-patroni}
spec:
  description: PostgreSQL loses its primary, and the last commits. It passes with --set replication=sync.
  parameters:
    replication:
      choices:
        async:
          synchronous: false
          ready: {ref: pods, selector: role=replica, count: 2}
        sync:
          synchronous: true
          ready: {ref: configmap/postgres-sync, jsonPath: .metadata.annotations.sync_standby}
    workload:
      choices:
        set:
          load:
          - set:
              rate: 50
              client: &client {use: postgresql, env: {PGUSER: postgres, PGDATABASE: postgres, PGPORT: 5432}}
        append:
          load:
          - append: {isolation: serializable, rate: 50, concurrency: 9, client: *client}
  cluster: {controlPlanes: 1, nodes: 1}
  setupTimeout: 5m
  recoveryTimeout: 5m
  setup:
  - run: |
      # build an image of this machine's PostgreSQL and Patroni
      bin=$(pg_config --bindir) && lib=$(pg_config --pkglibdir) && [ -x "$bin/postgres" ] ||
        { echo "install PostgreSQL: apt-get install postgresql"; exit 1; }
      command -v patroni || { echo "install Patroni: pip install 'patroni[psycopg2-binary]'"; exit 1; }
      [ "$(id -u)" = 0 ] || command -v newuidmap ||
        { echo "PostgreSQL needs a user of its own: run this as root, or apt-get install uidmap"; exit 1; }
      set -- --program patroni --package 'patroni[psycopg2,psycopg2-binary,psycopg3]'
      for name in postgres initdb pg_ctl pg_basebackup pg_controldata pg_isready pg_rewind pg_waldump; do
        set -- "$@" --program "$bin/$name"
      done
      for name in plpgsql dict_snowball libpqwalreceiver; do set -- "$@" --include "$lib/$name.so"; done
      k8slite image build-rootfs patroni:local "$@" --include "$(pg_config --sharedir)" --name "$K8SLITE_CLUSTER"
  - shipped:patroni
  apps:
  - name: postgres
    pods: default/app=postgres
    leader: {http: 8008/primary}
  load: $(params.workload.load)
  steps:
  - wait: {until: {object: $(params.replication.ready)}}
  - wait: 2s
  # The standbys fall behind before the primary dies.
  - partition: {target: "leader:postgres", peers: "followers:postgres"}
  - wait: 3s
  - kill: {target: "leader:postgres", for: inf}
  - wait: {until: {failover: postgres}}
  - wait: 3s
  - heal: all
