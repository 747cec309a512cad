"""Has etcd's robustness validators judge real raftkv members under faults.

The judge imports the traffic generators and validators of go.etcd.io/etcd/tests/v3, release 3.7.1.
It needs Go 1.26 or later, which `.ci/setup campaigns` installs.

Each run sends etcd's `EtcdPutDeleteLease` or `Kubernetes` traffic, with watches and compactions,
and injects the faults in a shuffled order. With the committed requests, the validators then check
linearizability, watch guarantees and reads at past revisions. A validator that is skipped or times
out fails the test, and so do logs that disagree or have a gap. Three more runs plant a bug for each
validator. To judge a saved run again, run `judge validate DIR` on the directory that it printed.

The power loss affects only the end of the log. Torn writes, and crashes while snapshots or
directories are written, are left to tests/sim. etcd's traffic has no expiring leases, no
authentication and no reads with the `serializable` option.

judge/      a Go program that runs etcd's traffic generators and validators
member      a member that can lose power, and the bugs that can be planted in it
store       three such members as processes
faults      the faults, each of which waits for the proof that it took effect
persisted   the committed requests from the members' logs, which the validators replay
"""
