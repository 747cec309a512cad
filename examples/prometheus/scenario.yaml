# Checks that each alert in rules.yaml fires during its fault, and clears afterwards.
# It needs `prometheus` on your PATH. See docs/clusters/metrics.md.
#   k8slite chaos run scenario.yaml
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: alerts}

x-conditions:
  # The response names all firing alerts.
  firing: &firing
    service: prometheus
    path: /api/v1/query?query=ALERTS{alertstate="firing"}
  all-clear: &all-clear
    timeout: $(params.timeout)
    until: {http: {<<: *firing, name: no alert fires, contains: '"result":[]'}}

spec:
  parameters:
    rules: rules.yaml
    timeout: 1m   # for an alert to fire or to clear
  cluster: {controlPlanes: 3, nodes: 1, metrics: true}
  setup:
  - run: k8slite image build-rootfs prometheus:local --program prometheus --name "$K8SLITE_CLUSTER"
  - run: kubectl create configmap prometheus --from-file config.yaml --from-file "rules.yaml=$(params.rules)"
  - prometheus.yaml
  - wait:
      until:
        http:
          name: all 14 targets are up   # four per control plane, and two per node
          service: prometheus
          path: /api/v1/query?query=sum(up)>=14
          contains: value
  load:
  - api: {rate: 10}
  steps:
  - wait: *all-clear

  - kill: {target: raft-leader, for: inf}
  - wait:
      timeout: $(params.timeout)
      until: {http: {<<: *firing, name: StoreLeaderChanged fires, contains: StoreLeaderChanged}}
  - wait:
      timeout: $(params.timeout)
      until: {http: {<<: *firing, name: StoreMemberDown fires, contains: StoreMemberDown}}
  - wait:
      timeout: $(params.timeout)
      until:
        http:
          name: StoreQuorumLost is silent with one member down
          service: prometheus
          path: /api/v1/query?query=ALERTS{alertname="StoreQuorumLost"}
          contains: '"result":[]'
  - heal: all
  - wait: *all-clear

  - slow-disk: {target: raft-follower, by: 300ms}
  - wait:
      timeout: $(params.timeout)
      until: {http: {<<: *firing, name: StoreDiskSlow fires, contains: StoreDiskSlow}}
  - heal: all
  - wait: *all-clear

  - delay: {target: raft-follower, by: 120ms}
  - wait:
      timeout: $(params.timeout)
      until: {http: {<<: *firing, name: StorePeerSlow fires, contains: StorePeerSlow}}
  - heal: all
  - wait: *all-clear

  - kill: {target: raft-majority, for: inf}
  - wait:
      timeout: $(params.timeout)
      until: {http: {<<: *firing, name: StoreQuorumLost fires, contains: StoreQuorumLost}}
  - wait:
      timeout: $(params.timeout)
      until: {http: {<<: *firing, name: ApiRequestsFailing fires, contains: ApiRequestsFailing}}
  - wait:
      timeout: $(params.timeout)
      until: {http: {<<: *firing, name: NoActiveScheduler fires, contains: NoActiveScheduler}}
  - heal: all
  - wait: *all-clear
