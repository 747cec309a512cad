"""One module for each benchmark of the store, with `add_arguments` and `run`.

quorum.py                       write throughput and latency for each cluster size
setups.py launcher.py grid.py   describe, start and measure its clusters
failures.py failure_round.py    the same clusters while members fail
failover.py outages.py simulated_outages.py
                                the outage after a leader fails: idle, under load, and simulated
gets.py watch.py                read and watch throughput
etcd_api.py sustained.py check_perf.py
                                comparisons with etcd, and a check that the load is fair
start.py catchup.py large.py    start-up time, a follower that catches up, and maintenance
targets.py                      checks all performance targets
"""
