# Add --upstream to rehearse it on the real etcd.
#   k8slite chaos run examples/runbooks/change-timers.yaml
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: change-timers}
spec:
  description: The store gets a longer election timeout, one member at a time, and then loses its leader.
  cluster: {nodes: 0}
  load:
  - api: {rate: 10}
  steps:
  - run:
      command: k8slite up --detach --name "$K8SLITE_CLUSTER" --election-timeout 3s --heartbeat-interval 300ms
      timeout: 5m
  - wait: {until: healthy, timeout: 2m}
  - pause: {target: raft-leader, for: inf, name: leader}   # The verdict shows how long the failover now takes.
  - wait: {until: {failover: raft}}
  - heal: leader
