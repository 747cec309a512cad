# Alert rules for the control plane. Their windows are seconds long so that a test is quick.
# In production, use minutes.
groups:
- name: control-plane
  rules:
  - alert: StoreMemberDown
    expr: up{job="etcd"} == 0
    for: 1s
    annotations: {summary: "{{ $labels.pod }} does not answer."}

  - alert: StoreLeaderChanged
    expr: max(increase(etcd_server_leader_changes_seen_total[8s])) > 0
    annotations: {summary: The store has elected a new leader.}

  - alert: StoreDiskSlow
    expr: histogram_quantile(0.9, rate(etcd_disk_wal_fsync_duration_seconds_bucket[4s])) > 0.25
    annotations: {summary: "{{ $labels.pod }} needs {{ $value | humanizeDuration }} for an fsync."}

  - alert: StorePeerSlow
    expr: histogram_quantile(0.5, rate(etcd_network_peer_round_trip_time_seconds_bucket[4s])) > 0.1
    annotations: {summary: "The network is slow from {{ $labels.pod }} to member {{ $labels.To }}."}

  # `for` outlasts an election. Without `or vector(0)`, the alert would be silent if all were down.
  - alert: StoreQuorumLost
    expr: (sum(etcd_server_has_leader) or vector(0)) <= count(up{job="etcd"}) / 2
    for: 3s
    annotations: {summary: No majority of the store's members has a leader.}

  # Without a quorum, writes hang instead of failing, so an error rate alone would stay silent.
  - alert: ApiRequestsFailing
    expr: >-
      sum(rate(apiserver_request_total{code=~"5.."}[4s])) / sum(rate(apiserver_request_total[4s])) > 0.1
      or sum(rate(apiserver_request_total{verb=~"POST|PUT|PATCH", code=~"2.."}[4s])) == 0
    annotations: {summary: "Over 10% of API requests fail, or no write succeeds."}

  - alert: NoActiveScheduler
    expr: absent(leader_election_master_status{name="kube-scheduler"} == 1)
    annotations: {summary: No scheduler holds the Lease.}
