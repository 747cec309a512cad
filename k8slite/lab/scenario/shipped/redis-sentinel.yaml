apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: redis-sentinel}
spec:
  description: A Redis primary is cut off, and takes writes that are lost when Sentinel replaces it.
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: |
      # build an image of this machine's Redis
      command -v redis-server || { echo "install Redis: apt-get install redis-server"; exit 1; }
      k8slite image build-rootfs redis:local --program redis-server --program redis-cli --name "$K8SLITE_CLUSTER"
  - shipped:redis-sentinel
  apps:
  - name: redis
    pods: default/app=redis
    leader: {exec: "redis-cli role | grep -q master"}
  load:
  - set: {app: redis, rate: 100, client: redis-sentinel}
  steps:
  - wait: 3s
  - partition: {target: "leader:redis", peers: "followers:redis"}
  - wait: {until: {failover: redis}}
  - wait: 8s
  - heal: all
