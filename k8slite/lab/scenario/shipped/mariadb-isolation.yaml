apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: mariadb-isolation}
spec:
  description: MariaDB's repeatable read loses updates. It passes with --set snapshots=on.
  parameters:
    snapshots: {choices: ["off", "on"]}
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: |
      # build an image of this machine's MariaDB
      command -v mariadbd || { echo "install MariaDB: apt-get install mariadb-server-core"; exit 1; }
      k8slite image build-rootfs mariadb:local --program mariadbd --name "$K8SLITE_CLUSTER"
  - shipped:mariadb
  apps:
  - {name: mariadb, pods: default/app=mariadb}
  load:
  - append:
      app: mariadb
      isolation: snapshot-isolation  # what is judged
      client: {use: mariadb, env: {CLIENT_ISOLATION: repeatable-read}}
  steps:
  - wait: 10s
