apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: etcd-reads}
spec:
  description: A member of etcd is cut off, and its reads are stale. It passes with --set reads=linearizable.
  parameters:
    reads: {choices: [serializable, linearizable]}
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: |
      # build an image of this machine's etcd
      command -v etcd || { echo "install etcd: apt-get install etcd-server"; exit 1; }
      k8slite image build-rootfs etcd:local --program etcd --name "$K8SLITE_CLUSTER"
  - shipped:etcd
  apps:
  - name: etcd
    pods: default/app=etcd
    leader: {http: 2379/metrics, contains: etcd_server_is_leader 1}
  load:
  - register: {app: etcd, rate: 20, client: {use: etcd, env: {CLIENT_READS: "$(params.reads)"}}}
  steps:
  - wait: 2s
  - partition: {target: "leader:etcd", peers: "followers:etcd"}
  - wait: {until: {failover: etcd}}
  - wait: 6s
  - heal: all
