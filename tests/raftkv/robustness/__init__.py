"""Has etcd's robustness validators judge real raftkv members under faults.

judge/      a Go program that runs etcd's traffic generators and validators
member      a member that can lose power, and the bugs that can be planted in it
store       three such members as processes
faults      the faults, each of which waits for the proof that it took effect
persisted   the committed requests from the members' logs, which the validators replay
"""
