apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: redis-power-loss}
spec:
  description: Redis loses power, and its last second of writes. It passes with --set sync=always.
  parameters:
    sync: {choices: [everysec, always]}
  cluster: {controlPlanes: 1, nodes: 1}
  setup:
  - run: |
      # build an image of this machine's Redis
      command -v redis-server || { echo "install Redis: apt-get install redis-server"; exit 1; }
      k8slite image build-rootfs redis:local --program redis-server --program redis-cli --name "$K8SLITE_CLUSTER"
  - shipped:redis
  apps:
  - {name: redis, pods: default/app=redis}
  load:
  - set: {app: redis, rate: 100, client: redis}
  steps:
  # Power that goes just after a sync loses nothing, so it goes twice.
  - repeat:
      times: 2
      steps:
      - wait: 2s
      - power-loss: {target: "app:redis", for: 1s}
      - wait: 1s
      - wait: {until: {object: {ref: pod/redis-0, condition: Ready}}}
