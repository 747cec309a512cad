"""Runs the real etcd and Kubernetes control plane, for `up --upstream` and for comparisons.

programs.py     finds the user's programs, and checks their versions
last_versions.py the versions that last served the cluster's data
commands.py     their command lines (pure)
credentials.py  their certificates and kubeconfigs
addresses.py    their addresses in a cluster (pure)
launching.py    turns a component's process into its program, with a monitor beside it
output.py       reads levels and elections from their output
monitors.py     tells the supervisor how each program is doing
etcd_api.py     a client of etcd's JSON gateway
etcd_status.py  a member's status in raftkv's terms (pure)
etcd_members.py adds, promotes and removes members
etcd_start.py   how a member starts, and when it must not
etcd_data.py    inspects and restores the members' directories
while_stopped.py the first and last steps of a runbook for a stopped cluster
pod_routes.py   the API servers' routes to the pods of a network add-on
permissions.py  the roles that our nodes and cloud controllers need

A component's process forks a monitor, and then executes the real program. The program keeps the
PID, so signals and exit codes need no special case, and the monitor answers the supervisor as our
own component would. Each program has a network namespace on the nodes' switch, which drops packets
for partitions.
"""
