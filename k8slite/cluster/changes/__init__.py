"""Changes of a running cluster: `k8slite scale`, `remove`, `replace`, `restart` and `repair`.

The command observes the cluster, asks a pure plan for the next step, carries it out, and observes
again. It keeps no state, so running it again continues wherever it was interrupted. Steps that
touch processes and files are requests to the supervisor, which finishes them even if the command
ends. Each leaves files from which the cluster can start.

view.py        the observed state (pure)
steps.py       what a plan can ask for (pure)
membership.py  the next step to add, remove or replace control planes (pure)
plans.py       the next step for restarts and repairs (pure)
rollout.py     the next step to apply new store settings (pure)
node_plan.py   the next step for nodes (pure)
targets.py     the components that a name means (pure)
runner.py      the loop
actions.py     observes the cluster and carries out steps
jobs.py        the parts that run in forked processes
node_data.py   moves the data of a node that leaves to the trash

`supervision/changes.py` answers the command's requests in the supervisor.
"""
