# PostgreSQL, with a checkpoint and VACUUM FULL as maintenance. This needs root.
#   k8slite chaos search postgresql.yaml --until-covered --skip-stages first-start --report out
# With --set fsync=off it does not survive a power loss.
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: postgresql}
spec:
  parameters:
    fsync: {choices: ["on", "off"]}
  cluster: {controlPlanes: 1, nodes: 1}
  recoveryTimeout: 40s
  setup:
  - run: |
      bin=$(pg_config --bindir) && lib=$(pg_config --pkglibdir) || exit
      k8slite image build-rootfs postgresql:local --name "$K8SLITE_CLUSTER" \
        --program "$bin/postgres" --program "$bin/initdb" --program "$bin/psql" \
        --include "$lib/plpgsql.so" --include "$lib/dict_snowball.so" --include "$(pg_config --sharedir)"
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: postgres}, data: {OPTIONS: "-c fsync=$(params.fsync)"}}
  - shipped:postgresql
  apps:
  - name: postgres
    pods: default/app=postgres
    maintenance:
    - {name: checkpoint, exec: psql -h 127.0.0.1 -U postgres -c CHECKPOINT}
    - {name: vacuum, exec: psql -h 127.0.0.1 -U postgres -c 'VACUUM FULL'}
  load:
  - set: {app: postgres, rate: 30, client: postgresql}
