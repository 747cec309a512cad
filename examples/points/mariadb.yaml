# MariaDB with InnoDB. This needs root.
#   k8slite chaos search mariadb.yaml --until-covered --skip-stages first-start --report out
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: mariadb}
spec:
  parameters:
    snapshots: "off"
  cluster: {controlPlanes: 1, nodes: 1}
  recoveryTimeout: 40s
  setup:
  - run: k8slite image build-rootfs mariadb:local --program mariadbd --name "$K8SLITE_CLUSTER"
  - shipped:mariadb
  apps:
  - {name: mariadb, pods: default/app=mariadb}
  load:
  - set: {app: mariadb, rate: 30, client: mariadb}
