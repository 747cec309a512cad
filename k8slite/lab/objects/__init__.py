"""Applies and awaits the objects of a cluster, in the same way for scenarios and for tests.

requests.py  finds kinds, and makes the requests that apply and delete (pure)
states.py    tells whether an object is ready, or as expected (pure)
ownership.py tells which objects a run has brought about (pure)
removal.py   lists all objects, and removes those of a run
client.py    sends the requests on trio; `worlds.fixtures.objects` sends them for blocking tests

In a user's cluster, deleting needs proof. The run has its own credentials, and the API servers log
who creates and changes each object (`cluster/creation_log.py`). From that log, `provenance.py`
derives the run's objects, and `impact.py` what it did to others. After any such change,
`cleanup_plan.py` keeps everything. k8slite's own actions use `open_own_api`, so they do not count.
Nothing can tell what the user needs, so `cleanup.py` moves the rest to the cluster's trash
(`cluster/trash.py`), and `restoring.py` prepares it for its return.
"""
