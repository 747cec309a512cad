# A rolling upgrade of a three-member etcd cluster. `chaos run` kills the leader during the upgrade,
# and `chaos search` tries other faults before and during it.
#   k8slite chaos run etcd-upgrade.yaml --set old=/opt/etcd-3.4/etcd --set new=/opt/etcd-3.5/etcd
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: etcd-upgrade}
spec:
  parameters: {old: etcd, new: etcd}
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: k8slite image build-rootfs etcd:local --program "$(params.old)" --name "$K8SLITE_CLUSTER"
  - run: k8slite image build-rootfs etcd:new --program "$(params.new)" --name "$K8SLITE_CLUSTER"
  - shipped:etcd
  apps:
  - name: etcd
    pods: default/app=etcd
    leader: {http: 2379/metrics, contains: etcd_server_is_leader 1}
    maintenance:
    - {name: upgrade, run: kubectl set image sts/etcd etcd=etcd:new && kubectl rollout status sts/etcd}
  load:
  - set: {app: etcd, rate: 20, client: etcd}
  steps:
  - wait: 2s
  - maintenance: {task: upgrade, background: true}
  - wait: 3s
  - kill: {target: "leader:etcd", for: 1s}
