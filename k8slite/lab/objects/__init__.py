"""Applies and awaits the objects of a cluster, in the same way for scenarios and for tests.

manifests.py hooks.py     find and parse manifests, and order Helm's output
client.py                 applies, reads and deletes objects on trio
admission.py webhooks.py  whether it is too early for an object's CRD or webhooks
requests.py states.py     the requests that it sends, and whether an object is ready (pure)
startup.py blockers.py stalls.py shared_claims.py
                          explain why a workload or a rollout does not progress
apps.py templates.py servers.py routes.py
                          an application's pods, templates, servers and Ingresses
draining.py replacement.py rolling.py propagation.py
                          drain nodes, replace pods, and delay the removal of endpoints
ownership.py removal.py   find and remove a run's objects in a temporary cluster
provenance.py impact.py cleanup_plan.py cleanup.py
                          the same in a user's cluster, as explained below
restore_plan.py restoring.py
                          plan a restore from the trash, and prepare its manifests (pure)
volume_origins.py older_volumes.py
                          where data is stored, and which data a fault would destroy
programs.py               finds programs such as kubectl

In a user's cluster, deleting needs proof. The run has its own credentials, and the API servers log
who creates and changes each object (`cluster/state/creation_log.py`). From it, `provenance.py`
derives the run's objects, and `impact.py` what it did to others. After any such change,
`cleanup_plan.py` keeps everything. k8slite's own actions use `open_own_api`, so they do not count.
Nothing can tell what the user needs, so `cleanup.py` moves the rest to the cluster's trash
(`cluster/trash.py`), and `restore_plan.py` decides how it returns.
"""
