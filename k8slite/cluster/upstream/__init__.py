"""Runs the real etcd and Kubernetes control plane, for `up --upstream` and for comparisons.

programs.py     finds the user's programs, and checks their versions
commands.py     their command lines (pure)
credentials.py  their certificates and kubeconfigs
addresses.py    their addresses in a cluster (pure)
launching.py    turns a component's process into its program, with a monitor beside it
output.py       reads levels and elections from their output
monitors.py     tells the supervisor how each program is doing
permissions.py  the roles that our nodes and cloud controllers need
"""
