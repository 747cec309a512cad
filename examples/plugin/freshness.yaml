apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: freshness}
spec:
  description: A member of etcd is cut off, and falls behind. It passes with --set reads=linearizable.
  plugins: [freshness_plugin.py]
  parameters:
    reads: {choices: [serializable, linearizable]}
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: k8slite image build-rootfs etcd:local --program etcd --name "$K8SLITE_CLUSTER"
  - shipped:etcd
  apps:
  - name: etcd
    pods: default/app=etcd
    leader: {http: 2379/metrics, contains: etcd_server_is_leader 1}
  load:
  - freshness: {within: 2s, rate: 40, client: {use: etcd, env: {CLIENT_READS: "$(params.reads)"}}}
  steps:
  - wait: 1s
  - partition: {target: "follower:etcd", peers: "app:etcd", for: 10s}
