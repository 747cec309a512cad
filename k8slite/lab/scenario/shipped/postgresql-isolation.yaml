apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: postgresql-isolation}
spec:
  description: PostgreSQL's repeatable read allows write skew. It passes with --set isolation=snapshot-isolation.
  parameters:
    isolation: {choices: [serializable, snapshot-isolation, read-committed, strict-serializable]}
    level: {choices: [repeatable-read, serializable, read-committed]}
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: |
      # build an image of this machine's PostgreSQL
      bin=$(pg_config --bindir) && lib=$(pg_config --pkglibdir) && [ -x "$bin/postgres" ] ||
        { echo "install PostgreSQL: apt-get install postgresql"; exit 1; }
      [ "$(id -u)" = 0 ] || command -v newuidmap ||
        { echo "PostgreSQL needs a user of its own: run this as root, or apt-get install uidmap"; exit 1; }
      k8slite image build-rootfs postgresql:local --program "$bin/postgres" --program "$bin/initdb" \
        --include "$lib/plpgsql.so" --include "$lib/dict_snowball.so" --include "$(pg_config --sharedir)" \
        --name "$K8SLITE_CLUSTER"
  - shipped:postgresql
  apps:
  - {name: postgres, pods: default/app=postgres}
  load:
  - append:
      app: postgres
      isolation: $(params.isolation)  # what is judged
      client:
        use: postgresql
        env: {CLIENT_ISOLATION: "$(params.level)", PGUSER: postgres, PGDATABASE: postgres, PGPORT: 5432}
  steps:
  - wait: 10s
